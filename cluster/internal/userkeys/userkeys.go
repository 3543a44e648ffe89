// Package userkeys keeps the clock advances of scenarios, lessons and chaos runs from destroying a user's keys.
//
// A key is the user's if it existed when the run began, and no earlier run has recorded it as its own. The user's own
// `meridian clock advance` does not use this package.
package userkeys

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

const (
	// margin allows for the real time that passes between a check and the end of its advance.
	margin = time.Minute
	// maxListed limits the number of keys in an error.
	maxListed = 20
)

// RecordPath returns the path of the file that lists the IDs of the keys that runs have created, one per line.
func RecordPath(dir layout.Dir) string { return filepath.Join(string(dir), "tool-keys") }

// Record notes that a run has created these keys, so that later runs may delete them.
func Record(dir layout.Dir, ids ...string) error {
	f, err := os.OpenFile(RecordPath(dir), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("record the run's keys: %w", err)
	}
	_, err = f.WriteString("\n" + strings.Join(ids, "\n")) // the newline ends a line that a crash has torn
	return errors.Join(err, f.Close())
}

// A Guard knows the user's keys during one run. It is safe for concurrent use.
type Guard struct {
	client *client.Client

	mu       sync.Mutex
	recorded map[string]bool                // IDs of the keys of earlier runs
	userKeys map[string]bool                // by ID
	latest   map[string][]adminapi.KeyState // the user's keys, by each Region that has ever responded
}

// NewGuard lists the user's keys. Call it before the run's first step: a Region that the run stops still catches up
// with an advance when it returns.
func NewGuard(ctx context.Context, c *client.Client) (*Guard, error) {
	text, err := os.ReadFile(RecordPath(c.Dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	g := &Guard{
		client:   c,
		recorded: map[string]bool{},
		userKeys: map[string]bool{},
		latest:   map[string][]adminapi.KeyState{},
	}
	for id := range strings.FieldsSeq(string(text)) {
		g.recorded[id] = true
	}
	g.refresh(ctx)
	return g, nil
}

// refresh reads the state of the user's keys in the Regions that respond. A Region's first response also tells which
// keys those are.
func (g *Guard) refresh(ctx context.Context) {
	held, silent := g.client.EveryKey(ctx, 0)
	for _, key := range held.States {
		if _, seen := g.latest[key.Region]; !seen && !g.recorded[key.KeyID] {
			g.userKeys[key.KeyID] = true
		}
	}
	for _, region := range g.client.Layout.Names() {
		if !slices.Contains(silent, region) {
			g.latest[region] = nil
		}
	}
	for _, key := range held.States {
		if g.userKeys[key.KeyID] && key.Own != nil {
			g.latest[key.Region] = append(g.latest[key.Region], key)
		}
	}
}

// Check returns an error unless the clock can advance by d without deleting a key of the user's, or expiring its
// imported key material.
func (g *Guard) Check(ctx context.Context, d time.Duration) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.userKeys) > 0 || len(g.unread()) > 0 {
		g.refresh(ctx)
	}
	advance := "advancing the clock by " + view.FormatSeconds(int64(d/time.Second))
	if unread := g.unread(); len(unread) > 0 {
		return fmt.Errorf("%s might destroy keys of yours in %s, which did not list them: see `meridian status`",
			advance, strings.Join(unread, ", "))
	}

	current := *g.client // other commands may have advanced the clock
	var err error
	if current.Layout, err = layout.ReadCluster(current.Dir); err != nil {
		return err
	}
	losses := lossesWithin(slices.Concat(slices.Collect(maps.Values(g.latest))...), current.RegionTime(), d+margin)
	if len(losses) == 0 {
		return nil
	}
	if more := len(losses) - maxListed; more > 0 {
		losses = append(losses[:maxListed], fmt.Sprintf("and %d more", more))
	}
	return fmt.Errorf("%s would destroy keys that existed before this run: %s. To keep them, cancel their deletion or "+
		"import their material without an expiry. To give them up, advance the clock yourself: "+
		"`meridian clock advance %s`",
		advance, strings.Join(losses, "; "), view.FormatSeconds(int64((d+margin)/time.Second)))
}

// unread returns the Regions that have never responded.
func (g *Guard) unread() []string {
	return slices.DeleteFunc(g.client.Layout.Names(), func(region string) bool {
		_, seen := g.latest[region]
		return seen
	})
}

// lossesWithin describes the deletions and expiries that fall due within d of now.
func lossesWithin(keys []adminapi.KeyState, now time.Time, d time.Duration) (losses []string) {
	isDue := func(text string) bool {
		at, err := time.Parse(time.RFC3339, text)
		return err == nil && at.After(now) && !at.After(now.Add(d))
	}
	hasReplica := map[string]bool{}
	for _, key := range keys {
		if key.Own.Role == "REPLICA" && !strings.Contains(key.Own.State, "Deleted") {
			hasReplica[key.KeyID] = true
		}
	}

	for _, key := range keys {
		own := key.Own
		name := key.KeyID + " in " + key.Region
		if key.Shared != nil {
			name += " (account " + key.Shared.Account + ")"
		}
		// The waiting period of such a primary begins as soon as it learns that its last replica is gone.
		aboutToWait := strings.Contains(own.State, keystate.PendingReplicaDeletion) && !hasReplica[key.KeyID]
		window := time.Duration(own.WindowDays) * 24 * time.Hour
		switch {
		case isDue(own.DeletionAt), aboutToWait && window <= d:
			losses = append(losses, name+" is pending deletion")
		case slices.ContainsFunc(own.Imports, func(imported adminapi.Imported) bool { return isDue(imported.ValidTo) }):
			losses = append(losses, name+" has imported key material that expires")
		}
	}
	slices.Sort(losses)
	return losses
}
