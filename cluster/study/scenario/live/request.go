package live

import (
	"context"
	"fmt"
	"io"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/region/api/awsjson"
)

// maxResponseBytes limits how much of a response body is read.
const maxResponseBytes = 4 << 20

// Call implements world.Backend. It sends a SigV4-signed HTTP request to the cluster's gateway, or
// directly to c.Node if that is set. A network failure, or a role during an election, is returned as a
// response with the code Unavailable, and is an error only if ctx is done.
func (be *Backend) Call(ctx context.Context, c world.Call) (world.Response, error) {
	if c.RoleARN != "" {
		return world.Response{}, be.Supports(world.IAMRoles)
	}
	if noderole.Of(c.Node) != "" {
		node, err := be.c.Client().ResolveLeader(ctx, c.Node)
		if err != nil {
			return world.Response{Code: world.Unavailable, Text: err.Error()}, ctx.Err()
		}
		c.Node = node
	}
	addr := be.file.Addr(be.file.Port)
	if c.Node != "" {
		n, ok := be.file.Node(c.Node)
		if !ok {
			return world.Response{}, fmt.Errorf("unknown node %q", c.Node)
		}
		addr = n.KMS
	}
	r, err := client.NewSignedRequest(ctx, addr, c.Region, c.Operation, c.Input, endpoint.DevelopmentKey(c.Account),
		"Amz-Sdk-Invocation-Id", c.Invocation,
		awsjson.ConsistencyHeader, c.Consistency,
		awsjson.SessionHeader, c.Session,
		"User-Agent", c.Agent)
	if err != nil {
		return world.Response{}, err
	}
	resp, err := be.client.Do(r)
	if err != nil {
		if ctx.Err() != nil {
			return world.Response{}, ctx.Err()
		}
		return world.Response{Code: world.Unavailable, Text: err.Error()}, nil
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return world.Response{Code: world.Unavailable, Text: err.Error()}, ctx.Err()
	}
	response := world.ParseResponse(resp.StatusCode, body)
	response.Session = resp.Header.Get(awsjson.SessionHeader)
	if c.Operation == "CreateKey" {
		return response, be.recordKey(response.Output)
	}
	return response, nil
}
