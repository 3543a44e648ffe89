package client

import (
	"context"
	"errors"
	"net/http"

	"github.com/meridian-kms/meridian/cluster/internal/base/errkind"
	"github.com/meridian-kms/meridian/region/control"
)

// Explain queries a Region for an authorization decision and the reasons for it.
func (c *Client) Explain(ctx context.Context, region string, q control.Question) (control.ExplainResponse, error) {
	r, err := c.Region(region)
	if err != nil {
		return control.ExplainResponse{}, err
	}
	node, err := c.anyNode(ctx, r)
	if err != nil {
		return control.ExplainResponse{}, err
	}
	ctx, cancel := node.WhileReady(ctx, replayTimeout)
	defer cancel()
	reasons, err := node.Explain(ctx, q)
	rejection, ok := errors.AsType[*control.ResponseError](err)
	if ok && rejection.Status == http.StatusServiceUnavailable {
		return reasons, errkind.Conflict.Errorf("%w", err) // the node cannot reach a leader
	}
	return reasons, asUsageError(err)
}
