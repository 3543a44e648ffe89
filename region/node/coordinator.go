package node

import (
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/region/adminapi"
)

// coordinatorLease makes a remote node take the shared files from one coordinator at a time.
//
// A copy of the coordinator's directory has the same credentials, but older files, with access keys that have since
// been revoked. It must be able to replace a lost coordinator, and only that. Each request for the shared files
// therefore acquires or renews a lease, which the supervisor's polls keep for as long as it runs.
type coordinatorLease struct {
	mu      sync.Mutex
	holder  string // the coordinator's ID
	host    string // from which it has sent its latest request
	expires time.Time
}

// guard passes a request to next, unless another coordinator has the lease.
func (l *coordinatorLease) guard(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		host, _, _ := net.SplitHostPort(r.RemoteAddr)
		if err := l.acquire(r.URL.Query().Get("coordinator"), host); err != nil {
			writeError(w, http.StatusLocked, err)
			return
		}
		next(w, r)
	}
}

func (l *coordinatorLease) acquire(id, host string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if id != l.holder && now.Before(l.expires) {
		return fmt.Errorf("it follows another coordinator of this cluster, which is running at %s", l.host)
	}
	l.holder = id
	l.host = host
	l.expires = now.Add(adminapi.CoordinatorLease)
	return nil
}
