package console

import (
	"context"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/region/api/audit"
)

// auditDelay is how long a node may take to write a request's audit record.
const auditDelay = 3 * time.Second

// callerCache knows whose access keys signed the requests in the gateway's log. The gateway has only the access key,
// so the cache reads the principal from the audit record of one request.
type callerCache struct {
	mu       sync.Mutex
	arns     map[credential]string // replaced but never modified
	searched time.Time             // the requests that had ended by then need no further search
}

type credential struct{ account, accessKey string }

// credentialOf returns the credential of a request, or the zero value if no node has authenticated it.
func credentialOf(call *rules.Call) credential {
	if call.Message != "" || call.Account == "" {
		return credential{}
	}
	return credential{call.Account, call.AccessKey}
}

// resolve returns the principals' ARNs for the requests' credentials. calls must be the gateway's whole log.
func (c *callerCache) resolve(ctx context.Context, cl *client.Client, calls []rules.Call) map[credential]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	arns := map[credential]string{}
	wanted := map[string]credential{} // by request ID
	for i := range calls {
		call := &calls[i]
		who := credentialOf(call)
		ended := call.Time.Add(time.Duration(call.LatencyMs) * time.Millisecond)
		if known := c.arns[who]; known != "" {
			arns[who] = known
		} else if who != (credential{}) && ended.After(c.searched) {
			wanted[call.RequestID] = who
		}
	}

	if len(wanted) > 0 {
		start := time.Now()
		err := cl.Audit(ctx, client.AuditQuery{}, func(r *audit.Record) error {
			id := &r.Event.Identity
			isCopy := id.ARN == "" || id.InvokedBy != "" // in the key's account, or in a replica's Region
			if who, ok := wanted[r.Event.RequestID]; ok && !isCopy {
				arns[who] = id.ARN
			}
			return nil
		})
		if err == nil { // otherwise the page shows only the account, and the next call tries again
			c.searched = start.Add(-auditDelay)
		}
	}
	c.arns = arns
	return arns
}
