package inprocess

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
)

// WaitForReplicasVar is the environment variable that sets `serve --wait-for-replicas`.
const WaitForReplicasVar = "MERIDIAN_WAIT_FOR_REPLICAS"

// replicaWait limits how long --wait-for-replicas delays a response, so that lag and partitions
// remain visible instead of making clients time out and retry.
const replicaWait = 10 * time.Second

// waitForReplicas is a [rules.Interceptor] that holds a successful ReplicateKey response until the key
// has converged. LocalStack and moto create replicas synchronously, so tests written for them use a
// replica at once.
func (c *ServeConfig) waitForReplicas(ctx context.Context, req *rules.Request, next func() rules.Response) {
	resp := next()
	if req.Operation != "ReplicateKey" || resp.Status != http.StatusOK {
		return
	}
	var out struct {
		ReplicaKeyMetadata struct{ KeyID, AWSAccountID string }
	}
	if err := json.Unmarshal(resp.Body, &out); err != nil {
		return
	}
	key := client.KeyName{ID: out.ReplicaKeyMetadata.KeyID, Account: out.ReplicaKeyMetadata.AWSAccountID}
	ctx, cancel := context.WithTimeout(ctx, replicaWait)
	defer cancel()
	_, _ = c.cluster.Client().AwaitKeyConverged(ctx, key) // the request has succeeded either way
}
