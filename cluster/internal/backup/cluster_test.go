package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/keyengine/primitive/rsa/rsatest"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/rebirth"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// testCluster is a cluster with one Region and one node, which runs the real KMS API without Raft or
// a network. Tests refer to keys by name, and a name has the same key ID in every cluster.
type testCluster struct {
	*Manager
	t     *testing.T
	fake  *fakeRegion // has the node's state after each request
	log   messages
	kms   region.Manual
	raft  *directLog
	clock time.Duration // of Region time from the system clock

	// unconfirmed withholds KeyMaterialDestroyed events, as a Region does while a node is down.
	unconfirmed bool
	nextName    string // of the key that is being created
	account     string // of the caller
}

// keyIDs has the ID of every key that a test has created, by name.
var keyIDs = map[string]string{}

// named replaces key IDs in text by their names.
func named(text string) string {
	for name, id := range keyIDs {
		text = strings.ReplaceAll(text, id, name)
	}
	return text
}

// keyNames returns the sorted names of keys, given their IDs or ARNs.
func keyNames(keys []string) (names []string) {
	for _, key := range keys {
		names = append(names, named(filepath.Base(key)))
	}
	slices.Sort(names)
	return names
}

// newCluster starts a cluster with the named keys.
func newCluster(t *testing.T, id string, keys ...string) *testCluster {
	c := stoppedCluster(t, id)
	c.start(c.fake.state, c.fake.ring)
	c.create(keys...)
	return c
}

func stoppedCluster(t *testing.T, id string) *testCluster {
	c := &testCluster{t: t, account: "111122223333"}
	c.Manager, c.fake = newManagerOf(t, id, east)
	c.Logf = c.log.logf
	writeFile(t, c.Dir.SessionKey(), nil)
	return c
}

func (c *testCluster) nodeDir() string { return string(c.Dir.Node(east + "/1")) }

// start runs the node from a snapshot, in the life that cluster.json specifies.
func (c *testCluster) start(state []byte, ring *keyring.Ring) {
	t, domain := c.t, rebirth.Domain(east)
	store, err := statedb.Open(statedb.Config{
		FS: vfs.NewMem(), Dir: "state", ClusterID: c.fake.clusterID, Region: east, Domain: domain,
		Fatal: func(err error) { panic(err) },
	})
	must(t, err)
	t.Cleanup(func() { must(t, store.Close()) })
	must(t, store.Restore(bytes.NewReader(state)))
	c.raft = &directLog{store: store, term: store.Meta().Term + 1, applied: func() {}}
	if life := clusterOf(t, c.Manager).Regions[0].Life; life > 1 {
		c.commit(keyengine.LifeBegun{Life: life})
	}
	c.fake.ring = ring
	c.kms = region.NewManual(region.Config{
		Place: domain.Place, Regions: []string{east}, Node: east + "/1", Nodes: 1,
		Store: statedb.Reads{Store: store}, Log: c.raft, Ring: ring,
		Primitives: builtin.Set(), Generator: new(rsatest.Generator), Random: rand.Reader, Wall: c.now,
		GenerateID: func(_ string, b []byte) {
			sum := sha256.Sum256([]byte(c.nextName))
			copy(b, sum[:])
		},
		SupportedLevel: func(context.Context) (uint32, error) { return keyengine.FeatureLevel, nil },
		Logger:         slog.New(slog.DiscardHandler),
	}, func() bool { return false })
	c.raft.applied = func() { c.kms.OnApply(nil, nil, 0, true) }
	c.advance(0)
}

func (c *testCluster) now() time.Time { return time.Now().Add(c.clock) }

// commit logs an event that a leader's background work would produce.
func (c *testCluster) commit(e keyengine.Event) {
	record := &eventlog.Record{
		Version: eventlog.RecordVersion, Term: c.raft.term, At: c.now().UnixMilli(),
		Commands: []eventlog.Command{{Events: 1}}, Events: []eventlog.Event{codec.Encode(e)},
	}
	_, err := c.raft.Append(c.t.Context(), codec.EncodeEntry(record, nil))
	must(c.t, err)
}

func (c *testCluster) view() *keyengine.View {
	return keyengine.NewView(c.raft.store, rebirth.Domain(east).Place)
}

// save shreds the node's key ring and saves it, as a running node does, and updates the snapshot.
func (c *testCluster) save() {
	view := c.view()
	if next := view.NextLeaf(); next > 0 {
		must(c.t, c.fake.ring.DestroyExcept(slices.Collect(view.Leaves()), next))
	}
	saveRing(c.t, c.nodeDir(), c.fake.ring, nil)
	writeFile(c.t, layout.NodeDir(c.nodeDir()).NodeFile(), nil)
	snapshot, err := c.raft.store.Snapshot()
	must(c.t, err)
	defer snapshot.Release()
	var state bytes.Buffer
	_, err = snapshot.WriteTo(&state)
	must(c.t, err)
	c.fake.state = state.Bytes()
}

// advance moves Region time forward and runs the work that is due.
func (c *testCluster) advance(d time.Duration) {
	c.clock += d
	if d >= day { // as `meridian clock advance` does
		editCluster(c.t, c.Manager, func(cluster *layout.Cluster) { cluster.ClockOffsetSeconds = int64(c.clock / time.Second) })
	}
	c.kms.RunDue(c.t.Context())
	if !c.unconfirmed {
		for _, m := range slices.Collect(c.view().Erased()) {
			ids := []family.MaterialID{m.ID}
			c.commit(keyengine.KeyMaterialDestroyed{Account: m.Ref.Account, KeyID: m.Ref.KeyID, Materials: ids})
		}
	}
	c.save()
}

type fields = map[string]any

func (c *testCluster) call(operation string, request fields) any {
	c.t.Helper()
	body, err := json.Marshal(request)
	must(c.t, err)
	op, _ := kmsapi.Lookup(operation)
	in := op.New()
	must(c.t, in.UnmarshalJSON(body))
	caller := kmsapi.Principal{Account: c.account, ARN: "arn:aws:iam::" + c.account + ":root", AccessKeyID: "test"}
	requestID := fmt.Sprint("request-", c.raft.store.Meta().Seq) // as with --fixed-ids
	out, err := c.kms.Dispatch(c.t.Context(), op, &kmsapi.Call{RequestID: requestID, Caller: caller}, in)
	must(c.t, err)
	c.advance(time.Second)
	return out
}

func (c *testCluster) createKey(name, origin string) {
	c.nextName = name
	out := c.call("CreateKey", fields{"Origin": origin})
	keyIDs[name] = *out.(*kmsapi.CreateKeyResponse).KeyMetadata.KeyId
}

func (c *testCluster) create(names ...string) {
	for _, name := range names {
		c.createKey(name, "AWS_KMS")
	}
}

const day = 24 * time.Hour

func (c *testCluster) scheduleDeletion(name string, days int) {
	c.call("ScheduleKeyDeletion", fields{"KeyId": keyIDs[name], "PendingWindowInDays": days})
}

// deleteKey schedules a key's deletion and lets the waiting period pass.
func (c *testCluster) deleteKey(name string) {
	c.scheduleDeletion(name, 7)
	c.advance(9 * day)
}

// createImported creates a key with imported material, which is the same in every cluster.
func (c *testCluster) createImported(name string) {
	c.createKey(name, "EXTERNAL")
	c.importMaterial(name, 0)
}

// importMaterial imports a key's material. It expires after validFor, unless that is 0.
func (c *testCluster) importMaterial(name string, validFor time.Duration) {
	parameters := c.call("GetParametersForImport", fields{
		"KeyId": keyIDs[name], "WrappingAlgorithm": "RSAES_OAEP_SHA_256", "WrappingKeySpec": "RSA_2048",
	}).(*kmsapi.GetParametersForImportResponse)
	public, err := x509.ParsePKIXPublicKey(parameters.PublicKey)
	must(c.t, err)
	material := sha256.Sum256([]byte(name))
	wrapped, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, public.(*rsa.PublicKey), material[:], nil)
	must(c.t, err)
	request := fields{
		"KeyId": keyIDs[name], "ImportToken": parameters.ImportToken, "EncryptedKeyMaterial": wrapped,
		"ExpirationModel": "KEY_MATERIAL_DOES_NOT_EXPIRE",
	}
	if validFor > 0 {
		request["ExpirationModel"] = "KEY_MATERIAL_EXPIRES"
		request["ValidTo"] = c.now().Add(validFor).Unix()
	}
	c.call("ImportKeyMaterial", request)
}

func (c *testCluster) deleteMaterial(name string) {
	c.call("DeleteImportedKeyMaterial", fields{"KeyId": keyIDs[name]})
}

// backUp runs the schedule and returns the backup's file.
func (c *testCluster) backUp() string { return runScheduled(c.t, c.Manager).File }

// dump writes a backup without a key ring copy, a trial restore or a record, and returns its file.
func (c *testCluster) dump() string {
	return writeFile(c.t, filepath.Join(c.t.TempDir(), "backup"), c.fake.state)
}

// copyRing copies the key ring to a new directory and returns that.
func (c *testCluster) copyRing() string {
	dir := c.t.TempDir()
	must(c.t, c.CopyRing(c.t.Context(), dir))
	return dir
}

// tryRestore restores a backup to a snapshot file, as the cluster with the given ID.
func tryRestore(t *testing.T, file string, rings *Rings, clusterID string) (r Restored, snapshot string, err error) {
	t.Helper()
	info, err := Inspect(t.Context(), file)
	must(t, err)
	snapshot = filepath.Join(t.TempDir(), "snapshot")
	r, err = rings.Restore(info, snapshot, statedb.RewriteOptions{ClusterID: clusterID, Domain: rebirth.Domain(east)})
	return r, snapshot, err
}

// wantLost requires that a backup restores with the key rings at place, except for the named keys.
func wantLost(t *testing.T, file, place string, want ...string) {
	t.Helper()
	r, _, err := tryRestore(t, file, NewRings(t.Context(), []string{place}), "drill")
	must(t, err)
	if got := keyNames(r.Survey.LostKeys); !slices.Equal(got, want) {
		t.Errorf("the restore loses the keys %q, want %q", got, want)
	}
}

// restore returns a new cluster with the same schedule, as `meridian restore` does.
func (c *testCluster) restore(id, file, place string) *testCluster {
	t := c.t
	r, snapshot, err := tryRestore(t, file, NewRings(t.Context(), []string{place}), id)
	must(t, err)
	next := stoppedCluster(t, id)
	next.clock = c.clock
	next.Schedule = new(*c.Schedule)
	editCluster(t, next.Manager, func(cluster *layout.Cluster) {
		cluster.RestoredFrom = append([]string{c.fake.clusterID}, clusterOf(t, c.Manager).RestoredFrom...)
		cluster.Regions[0].NewLife(r.Life)
	})
	must(t, Catalog{next.Dir}.AddOrigin(Info{File: file, Region: east}, r.Keyring))
	next.start(readFile(t, snapshot), r.Ring)
	return next
}

// recoverFrom rebuilds the Region from a backup, as `meridian recover-region --force` does.
func (c *testCluster) recoverFrom(file, place string) {
	r, snapshot, err := tryRestore(c.t, file, NewRings(c.t.Context(), []string{place}), c.fake.clusterID)
	must(c.t, err)
	c.rebuild(r, snapshot)
}

// recoverEmpty is recoverFrom for --empty, which replaces the key ring.
func (c *testCluster) recoverEmpty() {
	var r Restored
	var err error
	r.Ring, err = keyring.New(c.fake.clusterID, east, rand.Reader)
	must(c.t, err)
	snapshot := writeFile(c.t, filepath.Join(c.t.TempDir(), "empty"), emptyState(c.t, c.fake.clusterID, east))
	c.rebuild(r, snapshot)
}

func (c *testCluster) rebuild(r Restored, snapshot string) {
	t := c.t
	must(t, os.RemoveAll(c.nodeDir()))
	editCluster(t, c.Manager, func(cluster *layout.Cluster) {
		next := &cluster.Regions[0]
		next.SigningKey = r.Ring.Public().Signing
		next.NewLife(r.Life)
	})
	c.start(readFile(t, snapshot), r.Ring)
}

// directLog is the log of a single node, which applies each entry at once.
type directLog struct {
	eventlog.Log // nil; the remaining methods are never called
	store        statedb.Store
	term         uint64
	applied      func()
}

func (l *directLog) Append(_ context.Context, data []byte) (eventlog.Position, error) {
	entry := eventlog.Entry{Index: l.store.Meta().Index + 1, Term: l.term, Data: data}
	result := l.store.Apply([]eventlog.Entry{entry})[0]
	l.applied()
	return eventlog.Position{Term: l.term, Index: entry.Index, Seq: result.Seq}, result.Err
}

func (l *directLog) Leadership() eventlog.Leadership {
	return eventlog.Leadership{Leader: true, Term: l.term, ID: "1", Addr: "1"}
}

func (*directLog) VerifyLeader(context.Context) error { return nil }
func (l *directLog) Term() uint64                     { return l.term }
