package console

import (
	"bytes"
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
)

// auditDelay is how long a node may take to write a request's audit record.
const auditDelay = 3 * time.Second

// callerCache knows whose access keys signed the requests in the gateway's log. The gateway often has only the access
// key, so the cache then reads the principal from the audit record of one request.
type callerCache struct {
	mu       sync.Mutex
	arns     map[credential]string // replaced but never modified
	searched time.Time             // the requests that had ended by then need no further search
}

type credential struct{ account, accessKey string }

// credentialOf returns the credential of a request, or the zero value if the gateway or authentication rejected it.
func credentialOf(call *rules.Call) credential {
	wasRejected := call.Message != "" && call.Injected == ""
	if wasRejected || call.Account == "" {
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
		if known := cmp.Or(call.Caller, c.arns[who]); known != "" && who != (credential{}) {
			arns[who] = known
		} else if who != (credential{}) && ended.After(c.searched) {
			wanted[call.RequestID] = who
		}
	}

	if len(wanted) > 0 {
		start := time.Now()
		records, err := cl.SearchAudit(ctx, nil, firstOfEach(wanted))
		for _, r := range records {
			id := &r.Event.Identity
			isCopy := id.ARN == "" || id.InvokedBy != "" // in the key's account, or in a replica's Region
			if who, ok := wanted[r.Event.RequestID]; ok && !isCopy {
				arns[who] = id.ARN
			}
		}
		if err == nil { // otherwise the page shows only the account, and the next call tries again
			c.searched = start.Add(-auditDelay)
		}
	}
	c.arns = arns
	return arns
}

// firstOfEach returns a filter for the audit records of one request of each credential in wanted.
func firstOfEach(wanted map[string]credential) func(line []byte) bool {
	chosen := map[credential]string{} // request IDs
	return func(line []byte) bool {
		for part := range bytes.SplitSeq(line, []byte(`"requestID":"`)) { // a parameter can have that name too
			id, _, _ := bytes.Cut(part, []byte(`"`))
			if who, ok := wanted[string(id)]; ok {
				chosen[who] = cmp.Or(chosen[who], string(id))
				return chosen[who] == string(id)
			}
		}
		return false
	}
}
