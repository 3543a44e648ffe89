// Package freshness tells the reader of a view, such as a list of keys or a stream of events, whether it is current.
//
// The code that chooses a view's source calls [Report], and a command that shows the view calls [Watch]. As with
// net/http/httptrace, the context connects them. So the same queries stay silent when a checker or a wait polls
// them, and the control API can relay the notices to a command on another machine.
package freshness

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/meridian-kms/meridian/region/adminapi"
)

// Kind classifies a [Notice]. Its values are part of the control API.
type Kind string

// Kinds of notice.
const (
	Current   Kind = "current"   // the view has the Region's acknowledged writes
	Stale     Kind = "stale"     // it may lack some
	Recovered Kind = "recovered" // a stream of events has moved to the log of a recovered Region
	Restarted Kind = "restarted" // see [StartOver]
)

// Notice describes the source from which a view reads one Region.
type Notice struct {
	Kind   Kind   `json:"kind"`
	Region string `json:"region"` // empty if the notice concerns the whole cluster
	Text   string `json:"text,omitempty"`
}

// Warning returns a Stale notice.
func Warning(region, format string, args ...any) Notice {
	return Notice{Kind: Stale, Region: region, Text: "warning: " + fmt.Sprintf(format, args...)}
}

// OfNode returns the notice for a view that reads the node with the given status. Only a leader is known to have
// every acknowledged write, and only once it has applied its log.
func OfNode(s adminapi.Status) Notice {
	caughtUp := s.Ready || s.Clocks.Outvoted // a wrong clock makes a node unready, but not stale
	if s.Role == adminapi.Leader && caughtUp {
		return Notice{Kind: Current, Region: s.Region}
	}
	return Warning(s.Region, "%s has no leader, so acknowledged writes may be missing: see `meridian status`", s.Region)
}

type watcherKey struct{}

type watcher struct {
	mu     sync.Mutex
	handle func(Notice)
	latest map[string]Notice // by Region, the last Current or Stale notice
}

// Watch returns a context whose queries pass their notices to handle, one at a time. A Region's outage yields one
// Stale notice, and its end one Current notice. handle replaces that of an earlier Watch.
func Watch(ctx context.Context, handle func(Notice)) context.Context {
	return context.WithValue(ctx, watcherKey{}, &watcher{handle: handle, latest: map[string]Notice{}})
}

// Print is like [Watch], but passes the text of each notice that has one to note.
func Print(ctx context.Context, note func(format string, args ...any)) context.Context {
	return Watch(ctx, func(n Notice) {
		if n.Text != "" {
			note("%s", n.Text)
		}
	})
}

// Watched reports whether ctx has a watcher.
func Watched(ctx context.Context) bool { return ctx.Value(watcherKey{}) != nil }

// Report passes n to the watcher of ctx, if any. It does nothing once ctx is done, when every node seems to be down.
func Report(ctx context.Context, n Notice) {
	w, ok := ctx.Value(watcherKey{}).(*watcher)
	if !ok || ctx.Err() != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if n.Kind == Current || n.Kind == Stale {
		wasStale := w.latest[n.Region].Kind == Stale
		isStale := n.Kind == Stale
		w.latest[n.Region] = n
		if wasStale == isStale {
			return
		}
	}
	w.handle(n)
}

// Latest returns the last Current or Stale notice of each Region that was read with ctx, sorted by Region.
func Latest(ctx context.Context) []Notice {
	w, ok := ctx.Value(watcherKey{}).(*watcher)
	if !ok {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	var notices []Notice
	for _, region := range slices.Sorted(maps.Keys(w.latest)) {
		notices = append(notices, w.latest[region])
	}
	return notices
}

// StaleRegions returns the Regions whose last notice was Stale.
func StaleRegions(ctx context.Context) []string {
	var regions []string
	for _, n := range Latest(ctx) {
		if n.Kind == Stale {
			regions = append(regions, n.Region)
		}
	}
	return regions
}
