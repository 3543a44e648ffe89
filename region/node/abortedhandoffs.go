package node

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/region/control"
)

// abortMemory is how long a wait for convergence keeps reporting an aborted handoff.
const abortMemory = time.Hour

// abortedHandoffs remembers the keys whose latest handoff (move of the primary to another Region) was
// aborted. UpdatePrimaryRegion has succeeded by then, and the key's state keeps no trace of the abort, so
// only a wait for convergence can tell the client. Every node keeps the list, so that it outlasts a change
// of leader. The zero value is ready to use.
type abortedHandoffs struct {
	mu   sync.Mutex
	keys map[keyengine.Ref]abort
}

type abort struct {
	reason string
	at     time.Time
}

// observe updates the list from a log record that this node has applied.
func (a *abortedHandoffs) observe(record *eventlog.Record) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, encoded := range record.Events {
		name := codec.Name(encoded)
		relevant := name == "HandoffAborted" || (name == "HandoffBegun" && len(a.keys) > 0)
		if !relevant {
			continue
		}
		decoded, _ := codec.Decode(encoded) // cannot fail: the store has applied the event
		e, _ := decoded.(keyengine.FamilyEvent)
		switch event := e.Event.(type) {
		case family.HandoffBegun:
			delete(a.keys, e.Ref)
		case family.HandoffAborted:
			if a.keys == nil {
				a.keys = map[keyengine.Ref]abort{}
			}
			a.keys[e.Ref] = abort{event.Reason, time.Now()}
		}
	}
}

func (a *abortedHandoffs) count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.keys, func(_ keyengine.Ref, old abort) bool { return time.Since(old.at) > abortMemory })
	return len(a.keys)
}

// list returns the keys that the last call of count counted, and any aborted since, sorted by key ID.
func (a *abortedHandoffs) list() []control.AbortedHandoff {
	a.mu.Lock()
	defer a.mu.Unlock()
	list := make([]control.AbortedHandoff, 0, len(a.keys))
	for ref, abort := range a.keys {
		list = append(list, control.AbortedHandoff{Account: ref.Account, KeyID: ref.KeyID, Reason: abort.reason})
	}
	slices.SortFunc(list, func(a, b control.AbortedHandoff) int { return strings.Compare(a.KeyID, b.KeyID) })
	return list
}

func (a *adminAPI) getAbortedHandoffs(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, a.aborted.list())
}
