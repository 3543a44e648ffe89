package seed

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/meridian-kms/meridian/cluster/internal/client"
)

// concurrency is the number of keys that are seeded at a time. Concurrent writes share Raft entries
// (group commit), and the waits for replicas overlap.
const concurrency = 64

// Summary counts the keys that [File.Apply] created and skipped.
type Summary struct {
	Created int `json:"made"` // keys created or completed
	Skipped int `json:"left"` // keys that exist or were deleted
}

// Apply creates the file's keys that do not exist in the cluster. An existing key gets only the
// aliases and replicas that it lacks, unless it still has the temporary setup policy from an
// interrupted run, in which case Apply finishes it.
//
// Apply seeds keys concurrently, but reports notes and the first error in file order. After an
// error, all earlier keys are complete and some later keys may be too. Configured replication delays
// (the lag profile) do not apply to a key while Apply waits for its new replicas.
func (f *File) Apply(ctx context.Context, c *client.Client) (s Summary, err error) {
	workers := concurrency
	if c.Layout.Fixed.IDs != "" { // the cluster generates reproducible IDs, which depend on the order of requests
		workers = 1
	}
	leaders := NewLeaderCache(c)
	replicas := &replicaWaits{lag: newLagExemptions(leaders)}
	results := make([]struct {
		done, created bool
		notes         []string
		err           error
	}, len(f.Keys))
	complete := completeKeys(ctx, leaders, f.Keys)
	seedOne := func(i int) (ok bool) {
		k, r := &f.Keys[i], &results[i]
		note := func(format string, args ...any) { r.notes = append(r.notes, fmt.Sprintf(format, args...)) }
		worker := seeder{leaders: leaders, replicas: replicas, account: k.Account, note: note, onExisting: f.OnExisting}
		if complete[i] {
			worker.reportComplete(k)
		} else {
			r.created, r.err = worker.seedKey(ctx, k)
		}
		r.done = r.err == nil
		return r.done
	}
	// Each key waits for the earlier keys with which it conflicts. After a failure, the rest are not started.
	Schedule(workers, Dependencies(f.Keys), seedOne)

	for i, r := range results {
		for _, note := range r.notes {
			c.Note("%s", note)
		}
		switch {
		case r.err != nil && err == nil:
			err = fmt.Errorf("line %d: key %s: %w", f.Keys[i].Line, f.Keys[i].ID, r.err)
		case r.done && r.created:
			s.Created++
		case r.done:
			s.Skipped++
		}
	}
	replicas.lag.close(ctx)
	return s, err
}

// Dependencies returns, for each key, the indexes of earlier keys that must be seeded first because
// they have the same ID or an alias in common. Parse rejects duplicates, but filling in the default
// Region or account can introduce them. Keys that need RSA key generation also run one after
// another, because a node generates RSA keys serially and throttles a long queue.
func Dependencies(keys []Key) [][]int {
	type name struct{ account, region, resource string }
	lastUser := map[name]int{}
	after := make([][]int, len(keys))
	for i := range keys {
		k := &keys[i]
		// use makes key i wait for the previous user of each name.
		use := func(account, region string, names ...string) {
			for _, text := range names {
				n := name{account, region, text}
				if earlier, ok := lastUser[n]; ok && earlier != i {
					after[i] = append(after[i], earlier)
				}
				lastUser[n] = i
			}
		}
		use(k.Account, "", k.ID) // a multi-Region key has its ID in all Regions
		use(k.Account, k.Region, k.Aliases...)
		for _, x := range k.Replicas {
			use(k.Account, x.Region, x.Aliases...)
		}
		if k.generatesRSA() {
			use("", "", "RSA") // a pseudo-resource that all such keys share
		}
	}
	return after
}

// generatesRSA reports whether seeding k makes a node generate an RSA key, either as the key's
// material or as the wrapping key for an import.
func (k *Key) generatesRSA() bool {
	if k.External() {
		return k.Material != nil
	}
	return k.Material == nil && strings.HasPrefix(spec(k), "RSA_")
}

// Schedule calls run for each index of after, on at most the given number of goroutines. Job i runs
// once the earlier jobs in after[i] have succeeded. A failure keeps new jobs from starting, but
// every job before the first failed one runs, so that job is the same as in a serial run.
func Schedule(workers int, after [][]int, run func(i int) (ok bool)) {
	finished, succeeded := make([]chan struct{}, len(after)), make([]bool, len(after))
	for i := range finished {
		finished[i] = make(chan struct{})
	}
	// Jobs start in order and depend only on earlier ones, so this wait cannot deadlock.
	awaitDependencies := func(i int) (ok bool) {
		for _, earlier := range after[i] {
			<-finished[earlier]
			if !succeeded[earlier] {
				return false
			}
		}
		return true
	}
	var next atomic.Int64
	var failed atomic.Bool
	var wg sync.WaitGroup
	for range min(workers, len(after)) {
		wg.Go(func() {
			for !failed.Load() {
				i := int(next.Add(1) - 1)
				if i >= len(after) {
					return
				}
				ready := awaitDependencies(i)
				if ready {
					succeeded[i] = run(i)
				}
				if !succeeded[i] {
					failed.Store(true)
				}
				close(finished[i])
			}
		})
	}
	wg.Wait()
}
