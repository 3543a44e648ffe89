package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/meridian-kms/meridian/cluster/internal/errkind"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// Explain queries a Region for an authorization decision and the reasons for it.
func (c *Client) Explain(ctx context.Context, region string, q adminapi.Question) (adminapi.ExplainResponse, error) {
	r, err := c.Region(region)
	if err != nil {
		return adminapi.ExplainResponse{}, err
	}
	node, err := c.anyNode(ctx, r)
	if err != nil {
		return adminapi.ExplainResponse{}, err
	}
	ctx, cancel := node.WhileReady(ctx, replayTimeout)
	defer cancel()
	reasons, err := node.Explain(ctx, q)
	rejection, ok := errors.AsType[*adminapi.ResponseError](err)
	if ok && rejection.Status == http.StatusServiceUnavailable {
		return reasons, errkind.Conflict.Errorf("%w", err) // the node cannot reach a leader
	}
	if ok && q.Key != "" {
		who, _ := arn.ParsePrincipal(q.Principal)
		if hint := c.foundElsewhere(ctx, region, cmp.Or(who.Account, defaultAccount), q.Key); hint != "" {
			return reasons, fmt.Errorf("%w\n%s", asUsageError(err), hint)
		}
	}
	return reasons, asUsageError(err)
}
