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
	"github.com/meridian-kms/meridian/region/adminapi"
)

// abortRetention is how long a wait for convergence keeps reporting an aborted handoff.
const abortRetention = time.Hour

// abortedHandoffs remembers the keys whose latest handoff (move of the primary to another Region) was
// aborted. UpdatePrimaryRegion has succeeded by then, and the key's state keeps no trace of the abort, so
// only a wait for convergence can tell the client. Every node keeps the list, so that it outlasts a change
// of leader. The zero value is ready to use.
type abortedHandoffs struct {
	mu      sync.Mutex
	targets map[keyengine.Ref]string // of the handoffs in progress, because HandoffAborted names no target
	keys    map[keyengine.Ref]abort
}

type abort struct {
	target  string // empty if the handoff began before this node started
	epoch   uint32 // of the key record's version, which increases when the primary moves
	attempt uint32
	reason  string
	at      time.Time
}

// observe updates the list from a log record that this node has applied.
func (a *abortedHandoffs) observe(record *eventlog.Record) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.keys == nil {
		a.targets = map[keyengine.Ref]string{}
		a.keys = map[keyengine.Ref]abort{}
	}

	for _, encoded := range record.Events {
		name := codec.Name(encoded)
		if name != "HandoffBegun" && name != "HandoffAborted" && name != "PrimaryRelinquished" {
			continue
		}
		decoded, _ := codec.Decode(encoded) // cannot fail: the store has applied the event
		e, _ := decoded.(keyengine.FamilyEvent)
		switch event := e.Event.(type) {
		case family.HandoffBegun:
			a.targets[e.Ref] = event.Record.Handoff.To
			delete(a.keys, e.Ref)
		case family.PrimaryRelinquished:
			delete(a.targets, e.Ref)
		case family.HandoffAborted:
			a.keys[e.Ref] = abort{
				target:  a.targets[e.Ref],
				epoch:   event.Record.Version.Epoch,
				attempt: event.Record.Attempt,
				reason:  event.Reason,
				at:      time.Now(),
			}
			delete(a.targets, e.Ref)
		}
	}
}

// recent forgets the aborts that are older than abortRetention, and returns a copy of the others.
func (a *abortedHandoffs) recent() map[keyengine.Ref]abort {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.keys, func(_ keyengine.Ref, old abort) bool { return time.Since(old.at) > abortRetention })
	return maps.Clone(a.keys)
}

// repeatable reports whether a wait's advice is true of the key's current state: the primary has stayed in this
// Region, and UpdatePrimaryRegion can be repeated. A target that declined because of its key state still counts,
// because the reason tells the user what to change first.
func (a abort) repeatable(key *family.MemberState) bool {
	superseded := key.Record.Version.Epoch != a.epoch || key.Record.Attempt != a.attempt
	if superseded || key.Allows("UpdatePrimaryRegion") != nil {
		return false
	}
	for _, status := range key.Statuses {
		if status.From == a.target && status.State != family.Enabled && status.Refused != a.attempt {
			return false
		}
	}
	return slices.ContainsFunc(key.Record.Members, func(m family.Member) bool {
		isReplica := !m.Gone && m.Region != key.Record.Primary
		return isReplica && (a.target == "" || m.Region == a.target)
	})
}

// repeatableHandoffs returns the aborted handoffs that a wait for convergence reports, sorted by key ID.
func (a *adminAPI) repeatableHandoffs() []adminapi.AbortedHandoff {
	aborts := a.aborted.recent() // before the snapshot, which must include them
	snapshot := a.store.View()
	defer snapshot.Close()
	view := keyengine.NewView(snapshot, a.config.place())

	list := []adminapi.AbortedHandoff{}
	for ref, abort := range aborts {
		if key, ok := view.Family(ref); ok && abort.repeatable(key) {
			list = append(list, adminapi.AbortedHandoff{Account: ref.Account, KeyID: ref.KeyID, Reason: abort.reason})
		}
	}
	slices.SortFunc(list, func(a, b adminapi.AbortedHandoff) int { return strings.Compare(a.KeyID, b.KeyID) })
	return list
}

func (a *adminAPI) getAbortedHandoffs(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, a.repeatableHandoffs())
}
