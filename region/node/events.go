package node

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/url"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

const storeEvent = "StoreConnectionChanged"

var (
	lifeEvents = []string{"LifeBegun", "PeerSeen"}
	// selectedEvents are the events that an eventSelector may select although they lack its key's ID.
	selectedEvents = append([]string{storeEvent}, lifeEvents...)
)

// eventSelector selects the events of one response of getEvents. The zero value selects all.
type eventSelector struct {
	key      string // a key ID or, if isPrefix is set, its beginning
	isPrefix bool
	lives    bool   // see [adminapi.EventQuery.Lives]
	store    string // the ID of the key's custom key store, whose connection decides if the key is Unavailable
}

// newEventSelector returns the selector for a query that starts at the log record from.
func (a *adminAPI) newEventSelector(q url.Values, from uint64) *eventSelector {
	key := q.Get("key")
	key = key[strings.LastIndex(key, "/")+1:] // reduce a key ARN to its key ID
	s := &eventSelector{key: cmp.Or(key, q.Get("prefix")), isPrefix: key == "", lives: q.Has("lives")}
	if key == "" || from <= 1 {
		return s
	}

	// The response may not include KeyCreated, which names the store.
	snapshot := a.store.View()
	defer snapshot.Close()
	view := keyengine.NewView(snapshot, a.config.place())
	for _, ref := range view.WithID(key) {
		if backing := view.BackingKeyOf(ref); backing != nil {
			s.store = backing.Store.ID
		}
	}
	return s
}

// describe decodes the selected events of a log record for the admin API. A decoding error is only logged,
// because applying such a record would already have stopped the node.
func (a *adminAPI) describe(stored statedb.Stored, s *eventSelector) []adminapi.Event {
	record, err := codec.DecodeRecord(stored.Record)
	if err != nil {
		a.config.Logger.Error("failed to decode an event log record", "seq", stored.Seq, "err", err)
		return nil
	}
	if !slices.ContainsFunc(record.Events, s.mayMatch) {
		return nil
	}
	return s.filter(adminapi.SomeEventsOf(a.config.Region.Name, stored.Seq, record, s.needsContent))
}

// mayMatch rules out most events without decoding them, since an encoded event contains its IDs as text.
func (s *eventSelector) mayMatch(e eventlog.Event) bool {
	name := codec.Name(e)
	return bytes.Contains(e.Body, []byte(s.key)) || s.matchesLife(name) || s.matchesStore(name, e.Body)
}

// needsContent reports whether filter may keep e. It can learn the key's store from an earlier event of e's record.
func (s *eventSelector) needsContent(e eventlog.Event) bool {
	return s.mayMatch(e) || codec.Name(e) == storeEvent
}

func (s *eventSelector) matchesKey(id string) bool {
	return id == s.key || (s.isPrefix && strings.HasPrefix(id, s.key))
}

func (s *eventSelector) matchesLife(event string) bool {
	return s.lives && slices.Contains(lifeEvents, event)
}

func (s *eventSelector) matchesStore(event string, data []byte) bool {
	return s.store != "" && event == storeEvent && bytes.Contains(data, []byte(s.store))
}

// filter returns the selected events of a record. The last event that it keeps of each command marks the
// command's end.
func (s *eventSelector) filter(events []adminapi.Event) []adminapi.Event {
	if s.key == "" {
		return events
	}
	var kept []adminapi.Event
	last := -1 // in kept; never an event about a life, because clients hide those
	for _, e := range events {
		switch {
		case s.matchesKey(e.Key), s.matchesStore(e.Type, e.Data):
			last = len(kept)
			kept = append(kept, e)
			s.rememberStore(&e)
		case s.matchesLife(e.Type):
			life := e
			life.More = false
			kept = append(kept, life)
		}
		if !e.More && last >= 0 {
			kept[last].More = false
		}
	}
	return kept
}

func (s *eventSelector) rememberStore(e *adminapi.Event) {
	if e.Type != "KeyCreated" {
		return
	}
	var created struct{ Key struct{ StoreID string } }
	if err := json.Unmarshal(e.Data, &created); err == nil {
		s.store = created.Key.StoreID
	}
}
