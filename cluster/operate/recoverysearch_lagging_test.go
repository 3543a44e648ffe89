package operate_test

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

const rightPassphrase = "the right passphrase"

// laggingSearch backs up a Region while one of its three nodes is down, and then loses the other two. Backups go on
// from the survivor, and commands sometimes run with a wrong passphrase, or none. Both a restore and the advice
// must end with every key that a backup or the survivor had.
type laggingSearch struct {
	disaster
	backups, rings string
	ciphertexts    map[string][]byte // by key ID, which is also the plaintext
	backedUp       []string          // key IDs
	furthest       uint64            // the highest log position in a backup
}

// searchLaggingSurvivor runs the history of one seed. For every third, the nodes are on other machines, and joined
// before the passphrase was set, so that none of them can confirm it.
func searchLaggingSurvivor(t *testing.T, r *rand.Rand, seed int) {
	nodetest.CheapPassphrases(t)
	t.Setenv(rootlock.PassphraseVariable, rightPassphrase)
	s := &laggingSearch{backups: t.TempDir(), rings: t.TempDir(), ciphertexts: map[string][]byte{}}
	s.Rand = r
	if seed%3 == 0 {
		withMachines(t, []string{east}, 3, func(t *testing.T, c *bubbletest.Cluster, remotes ...*bubbletest.Remote) {
			must(t, second(c.Remove(t.Context(), east+"/1", true)))
			s.remotes = remotes
			s.search(t, c)
		})
	} else {
		synctest.Test(t, func(t *testing.T) {
			o := operate.Options{Regions: []string{east}, Nodes: 3, RootKey: "passphrase"}
			s.search(t, bubbletest.New(t, bubbletest.Options{Options: o}))
		})
	}
	restored := tryRestore(t, operate.RestoreOptions{Backups: []string{s.backups}, Keys: []string{s.rings}, Nodes: 1})
	must(t, restored.err)
	if got := restored.regions[0]; got.Seq != s.furthest || len(got.Lost) > 0 {
		t.Fatalf("restored %+v, want log record %d with all key material", got, s.furthest)
	}
}

func (s *laggingSearch) search(t *testing.T, c *bubbletest.Cluster) {
	s.t, s.c = t, c
	s.configure()
	keys := []string{s.createKey()}
	s.backUp()
	s.backedUp = keys
	keys = append(keys, s.createKey())
	c.Verify() // all nodes have both keys
	onSurvivor, survivor := keys, s.IntN(3)
	s.stop(survivor)
	for range s.IntN(4) { // with none, the survivor is ahead of the backups
		keys = append(keys, s.createKey())
		s.backUp()
		s.backedUp = keys
	}
	s.lose((survivor + 1) % 3)
	s.lose((survivor + 2) % 3)

	if s.remotes != nil || s.IntN(4) > 0 {
		s.start(survivor)
		for range s.IntN(3) {
			time.Sleep(time.Duration(s.IntN(2)) * time.Minute) // the retention period
			s.backUp()
		}
	}
	if s.IntN(4) == 0 {
		s.lose(survivor)
		onSurvivor = nil
	}
	if s.remotes == nil && s.IntN(2) == 0 {
		s.mistype("follow the advice", func() error {
			next := status(t, c.Cluster.Cluster).Diagnosis[0].Next
			t.Log(next)
			return runAdvice(t.Context(), c, next)
		})
	}
	s.followAdvice()
	for _, key := range slices.Concat(s.backedUp, onSurvivor) {
		c.KMS(east).Trying(testkit.ElectionAttempts).Opens(s.ciphertexts[key], key)
	}
}

// configure stores the schedule and the root key provider, as a restart with their flags would.
func (s *laggingSearch) configure() {
	file, err := layout.ReadCluster(s.c.Dir)
	must(s.t, err)
	file.RootKey = "passphrase"
	file.Backups = &layout.Backups{
		To: s.backups, Keyring: s.rings, Every: time.Hour.Milliseconds(), Keep: time.Minute.Milliseconds(),
	}
	must(s.t, layout.WriteCluster(s.c.Dir, file))
	s.c.File = file
}

func (s *laggingSearch) createKey() string {
	user := s.c.KMS(east).Trying(testkit.ElectionAttempts)
	key := user.Make(false)
	s.ciphertexts[key] = user.Seal(key, key)
	return key
}

// backUp makes a scheduled or a manual backup, and may then try another with a wrong passphrase.
func (s *laggingSearch) backUp() {
	attempt := func() error {
		time.Sleep(time.Second)
		var o operate.BackupOptions
		if s.IntN(3) == 0 {
			o = operate.BackupOptions{Region: east, To: filepath.Join(s.backups, fmt.Sprint(time.Now().Unix()))}
		}
		infos, err := s.c.BackupWith(s.t.Context(), o)
		for _, b := range infos {
			s.t.Logf("%s has log record %d", b.File, b.Seq)
			s.furthest = max(s.furthest, b.Seq)
		}
		return err
	}
	must(s.t, attempt())
	if s.IntN(2) == 0 {
		s.mistype("back up", attempt)
	}
}

// mistype runs a command with a wrong passphrase, or without one. The command may fail.
func (s *laggingSearch) mistype(name string, command func() error) {
	wrong := []string{"", "a wrong passphrase", "another wrong passphrase"}[s.IntN(3)]
	s.t.Setenv(rootlock.PassphraseVariable, wrong)
	defer s.t.Setenv(rootlock.PassphraseVariable, rightPassphrase)
	s.t.Logf("%s with %q: %v", name, wrong, command())
}

func (s *laggingSearch) stop(node int) {
	if s.remotes != nil {
		s.remotes[node].Off()
		return
	}
	must(s.t, s.c.Stop(s.t.Context(), layout.NodeName(east, node+1)))
}

func (s *laggingSearch) start(node int) {
	s.t.Log("the survivor starts")
	if s.remotes != nil {
		s.remotes[node].On()
		time.Sleep(10 * time.Second)
		return
	}
	must(s.t, s.c.Start(s.t.Context(), layout.NodeName(east, node+1)))
}

func (s *laggingSearch) lose(node int) {
	s.t.Logf("node %d is lost", node+1)
	if s.remotes != nil {
		s.remotes[node].Off()
		s.gone = append(s.gone, s.remotes[node])
		return
	}
	loseDisk(s.t, s.c, layout.NodeName(east, node+1))
}
