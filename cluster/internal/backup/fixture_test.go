package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/rebirth"
)

const east, west = "us-east-1", "eu-west-1"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantError requires an error that contains each of the texts.
func wantError(t *testing.T, err error, texts ...string) {
	t.Helper()
	if err == nil {
		t.Fatalf("got no error, want one with %q", texts)
	}
	for _, text := range texts {
		if !strings.Contains(err.Error(), text) {
			t.Errorf("got error %q, want one with %q", err, text)
		}
	}
}

// messages collects what is logged.
type messages []string

func (m *messages) logf(format string, args ...any) { *m = append(*m, fmt.Sprintf(format, args...)) }

// want requires one message per text, each containing its text, and then forgets the messages.
func (m *messages) want(t *testing.T, texts ...string) {
	t.Helper()
	ok := len(*m) == len(texts)
	for i := 0; ok && i < len(texts); i++ {
		ok = strings.Contains((*m)[i], texts[i])
	}
	if !ok {
		t.Errorf("logged %q, want messages with %q", *m, texts)
	}
	*m = nil
}

// fakeRegion is a Region with a fixed state, at first without keys. Tests set its state, key ring and leadership
// directly, to reach histories that differ in exactly one record. Nodes that fail are real; see failover_test.go.
type fakeRegion struct {
	clusterID string
	state     []byte
	ring      *keyring.Ring
	lock      *keyring.Lock
	ringErr   error
	ringReads int
}

func (*fakeRegion) Nodes(context.Context) []string { return []string{east + "/1"} }
func (r *fakeRegion) Lock() (*keyring.Lock, error) { return r.lock, nil }

func (r *fakeRegion) Ring() (*keyring.Ring, error) {
	r.ringReads++
	if r.ringErr != nil {
		return nil, r.ringErr
	}
	root, keystore, err := r.ring.Files(nil, rand.Reader)
	if err != nil {
		return nil, err
	}
	return keyring.ReadFiles(root, keystore, nil)
}

func (r *fakeRegion) Snapshot(context.Context, string) (io.ReadCloser, error) {
	return io.NopCloser(bytes.NewReader(r.state)), nil
}

// replaceRing gives the Region an unrelated ring, as recover-region --empty does.
func (r *fakeRegion) replaceRing(t *testing.T, region string) (generation string) {
	var err error
	r.ring, err = keyring.New(r.clusterID, region, rand.Reader)
	must(t, err)
	return r.ring.Generation()
}

// emptyStates caches snapshots of Regions without keys, by cluster ID and Region.
var emptyStates = map[[2]string][]byte{}

func emptyState(t *testing.T, clusterID, region string) []byte {
	key := [2]string{clusterID, region}
	if emptyStates[key] == nil {
		var state bytes.Buffer
		_, err := rebirth.Empty(clusterID, region, filepath.Join(t.TempDir(), "scratch"), &state)
		must(t, err)
		emptyStates[key] = state.Bytes()
	}
	return emptyStates[key]
}

func newManager(t *testing.T) (*Manager, *fakeRegion) { return newManagerOf(t, "cluster", east) }

// newManagerOf returns a Manager whose schedule keeps backups for an hour.
func newManagerOf(t *testing.T, clusterID, region string) (*Manager, *fakeRegion) {
	r := &fakeRegion{clusterID: clusterID, state: emptyState(t, clusterID, region)}
	r.replaceRing(t, region)
	m := &Manager{
		Dir: layout.Dir(t.TempDir()), Name: region, Region: r, Logf: t.Logf,
		Schedule: &layout.Backups{To: t.TempDir(), Keyring: t.TempDir(), Keep: time.Hour.Milliseconds()},
	}
	node := layout.Node{Name: region + "/1", ID: "1", KMS: ":1", Internal: ":2", NATS: ":3"}
	must(t, layout.WriteCluster(m.Dir, &layout.Cluster{
		Format: layout.Format, ID: clusterID, Host: "127.0.0.1", Port: 4566,
		Regions: []layout.Region{{Name: region, SigningKey: r.ring.Public().Signing, Nodes: []layout.Node{node}}},
	}))
	return m, r
}

// clusterOf returns the settings of a Manager's cluster, with the Manager's schedule.
func clusterOf(t *testing.T, m *Manager) *layout.Cluster {
	t.Helper()
	c, err := layout.ReadCluster(m.Dir)
	must(t, err)
	c.Backups = m.Schedule
	return c
}

func runScheduled(t *testing.T, m *Manager) Info {
	t.Helper()
	info, err := m.RunScheduled(t.Context(), "")
	must(t, err)
	return info
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	must(t, err)
	return content
}

// writeFile creates a file and its directory, and returns its path.
func writeFile(t *testing.T, path string, content []byte) string {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, content, 0o600))
	return path
}

// saveRing writes a key ring's two files to dir. A lock makes the ring impossible to open.
func saveRing(t *testing.T, dir string, ring *keyring.Ring, lock *keyring.Lock) {
	t.Helper()
	root, keystore, err := ring.Files(lock, rand.Reader)
	must(t, err)
	writeFile(t, filepath.Join(dir, rootFile), root)
	writeFile(t, filepath.Join(dir, keystoreFile), keystore)
}

// unknownLock returns the lock of a key provider that is not available.
func unknownLock(t *testing.T) *keyring.Lock {
	lock, err := keyring.NewLock("another key provider", make([]byte, 32))
	must(t, err)
	return lock
}

// onlyCopy returns the path of the one key ring copy in a ring directory.
func onlyCopy(t *testing.T, dir string) string {
	t.Helper()
	entries, err := os.ReadDir(filepath.Join(dir, generationsDir))
	must(t, err)
	if len(entries) != 1 {
		t.Fatalf("%s has the copies %v, want one", dir, entries)
	}
	return filepath.Join(dir, generationsDir, entries[0].Name())
}

func exportRing(t *testing.T, m *Manager) []byte {
	t.Helper()
	var file bytes.Buffer
	must(t, m.ExportRing(t.Context(), &file))
	return file.Bytes()
}
