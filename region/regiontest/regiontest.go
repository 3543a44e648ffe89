// Package regiontest builds Regions with many keys for scale tests and benchmarks.
//
//	c := regiontest.New(t, regiontest.Config{Dir: state, Ring: ring, Place: place, Regions: regions})
//	c.Grow(1_000_000)
//
// The result is the state that one node of a real Region with the same history would hold. A
// LargeRegion is not safe for concurrent use.
package regiontest

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// Config configures a LargeRegion.
type Config struct {
	Dir     string // directory of the node's state store
	Ring    *keyring.Ring
	Place   keyengine.Place
	Regions []string // all Regions of the cluster
	// MemTableBytes is passed to statedb.Config.
	MemTableBytes uint64
}

// LargeRegion is a single-node Region with generated keys. Half are multi-Region keys, the other
// half have an alias, and one in ten has a grant. It uses a fake log that applies entries directly.
type LargeRegion struct {
	Store statedb.Store
	Keys  int // number of keys created so far

	t       testing.TB
	config  Config
	region  region.Manual
	term    uint64
	index   uint64
	now     time.Time
	pattern pattern // template for cloned keys
	costs   Costs   // latencies since the last call to Writes began
}

// New returns a Region without keys.
func New(t testing.TB, config Config) *LargeRegion {
	c := &LargeRegion{t: t, config: config, now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	c.Open()
	c.region.RunDue(t.Context()) // raise the feature level
	return c
}

// Open opens the store and starts the node in a new term.
func (l *LargeRegion) Open() {
	l.term++
	store, err := statedb.Open(l.StoreConfig(l.config.Dir))
	if err != nil {
		l.t.Fatal(err)
	}
	l.Store = store
	l.region = region.NewManual(region.Config{
		Place:      l.config.Place,
		Regions:    l.config.Regions,
		Node:       l.config.Place.Region + "/1",
		Nodes:      1,
		Store:      statedb.Reads{Store: l.Store},
		Log:        directLog{owner: l},
		Ring:       l.config.Ring,
		Primitives: builtin.Set(),
		Random:     rand.Reader,
		Wall: func() time.Time {
			return l.now
		},
		SupportedLevel: func(context.Context) (uint32, error) { return keyengine.FeatureLevel, nil },
		Logger:         slog.New(slog.DiscardHandler),
	}, func() bool { return false })
}

// Close closes the store and releases the node's memory.
func (l *LargeRegion) Close() {
	if err := l.Store.Close(); err != nil {
		l.t.Fatal(err)
	}
	l.Store, l.region = nil, region.Manual{}
}

// Mark returns the marker that a node's Raft log stores in place of a full snapshot of its state.
func (l *LargeRegion) Mark() []byte {
	s, err := l.Store.Snapshot()
	if err != nil {
		l.t.Fatal(err)
	}
	defer s.Release()
	mark, err := s.Mark()
	if err != nil {
		l.t.Fatal(err)
	}
	return mark
}

// StoreConfig returns the configuration for a store of this Region in dir.
func (l *LargeRegion) StoreConfig(dir string) statedb.Config {
	return statedb.Config{
		Dir:           dir,
		ClusterID:     l.config.Ring.ClusterID(),
		Region:        l.config.Place.Region,
		Domain:        region.Domain{Place: l.config.Place},
		Fatal:         func(err error) { panic(err) },
		MemTableBytes: l.config.MemTableBytes,
	}
}

// createKey creates a key through the API, with its alias and grant. Region time advances at 50
// keys per second, so that deduplication entries expire as they would in a busy Region.
func (l *LargeRegion) createKey() {
	i := l.Keys
	l.Keys++
	l.now = l.now.Add(keyInterval)
	const createKey = `{"Description": "key %d of a crowd", "MultiRegion": %t, ` +
		`"Tags": [{"TagKey": "team", "TagValue": "t%d"}]}`
	var id string
	l.costs.Creating = append(l.costs.Creating, measure(func() {
		out := l.call("CreateKey", fmt.Sprintf(createKey, i, i%2 == 1, i%100))
		id = *out.(*kmsapi.CreateKeyResponse).KeyMetadata.KeyId
	}))
	if i%2 == 0 {
		l.call("CreateAlias", fmt.Sprintf(`{"AliasName": "alias/crowd/%09d", "TargetKeyId": %q}`, i, id))
	}
	if i%10 == 0 {
		const createGrant = `{"KeyId": %q, "GranteePrincipal": "arn:aws:iam::%s:root", "Operations": ["Decrypt"]}`
		l.call("CreateGrant", fmt.Sprintf(createGrant, id, Account(0)))
	}
}

const keyInterval = 20 * time.Millisecond

func (l *LargeRegion) call(operation, body string) any {
	op, _ := kmsapi.Lookup(operation)
	in := op.New()
	if err := in.UnmarshalJSON([]byte(body)); err != nil {
		l.t.Fatal(err)
	}
	out, err := l.region.Dispatch(l.t.Context(), op, &kmsapi.Call{
		RequestID: fmt.Sprintf("%s-%d", operation, l.Keys),
		Caller: kmsapi.Principal{
			Account:     Account(0),
			ARN:         "arn:aws:iam::" + Account(0) + ":root",
			AccessKeyID: "test",
		},
	}, in)
	if err != nil {
		l.t.Fatalf("%s %s: %v", operation, body, err)
	}
	return out
}

// Costs holds the latencies of CreateKey requests and of applying log entries.
type Costs struct{ Creating, Applying Latencies }

// Latencies is a list of durations in ascending order.
type Latencies []time.Duration

// At returns the q-quantile, for q between 0 and 1.
func (l Latencies) At(q float64) time.Duration {
	return l[min(len(l)-1, int(q*float64(len(l))))].Round(time.Microsecond)
}

// Writes creates one key, and keeps creating keys while the callback on returns true. It returns
// the measured latencies.
func (l *LargeRegion) Writes(on func(i int) bool) Costs {
	l.costs = Costs{}
	for i := 0; i == 0 || on(i); i++ {
		l.createKey()
	}
	slices.SortFunc(l.costs.Creating, cmp.Compare)
	slices.SortFunc(l.costs.Applying, cmp.Compare)
	return l.costs
}

func measure(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

// directLog is a single-node log that is always the leader and applies each entry synchronously.
type directLog struct {
	eventlog.Log // nil; the remaining methods are never called
	owner        *LargeRegion
}

// Append implements eventlog.Log.
func (l directLog) Append(_ context.Context, entry []byte) (eventlog.Position, error) {
	var seq uint64
	l.owner.costs.Applying = append(l.owner.costs.Applying, measure(func() { seq = l.owner.apply(entry) }))
	l.owner.pattern.capture(l.owner.t, entry)
	return eventlog.Position{Term: l.owner.term, Index: l.owner.index, Seq: seq}, nil
}

// apply applies entries to the store and returns the last log record's sequence number.
func (l *LargeRegion) apply(data ...[]byte) (seq uint64) {
	entries := make([]eventlog.Entry, len(data))
	for i := range data {
		l.index++
		entries[i] = eventlog.Entry{Index: l.index, Term: l.term, Data: data[i]}
	}
	for _, r := range l.Store.Apply(entries) {
		seq = r.Seq
		if r.Err != nil {
			l.t.Fatal(r.Err)
		}
	}
	return seq
}

// Leadership returns this node's current view of who leads. It implements eventlog.Log.
func (l directLog) Leadership() eventlog.Leadership {
	return eventlog.Leadership{Leader: true, Term: l.owner.term, ID: "n1", Addr: "n1"}
}

// VerifyLeader confirms that this node is still the leader. It implements eventlog.Log.
func (directLog) VerifyLeader(context.Context) error { return nil }

// Term implements eventlog.Log.
func (l directLog) Term() uint64 { return l.owner.term }
