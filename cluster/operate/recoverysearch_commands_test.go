package operate_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// commandSearch runs operator commands that go wrong, all in the Region east, and follows the advice after each. The
// advice and every command must end, and the keys that some disk still has must decrypt.
type commandSearch struct {
	disaster
	texts map[string][]byte // ciphertexts of east, by plaintext
}

func searchCommands(t *testing.T, r *rand.Rand, _ int) {
	o := operate.Options{Regions: []string{east}, Nodes: 3}
	if r.IntN(3) == 0 {
		o = operate.Options{Regions: []string{east, west, thirdRegion}, Nodes: 1}
	}
	withCommandSearch(t, r, o, func(s *commandSearch) {
		steps := []func(){
			func() { s.interruptRecovery(1 + s.IntN(6)) },
			func() { s.unpackCopy(s.IntN(2) == 0) },
			func() { s.advance(time.Duration(1+s.IntN(400)) * 24 * time.Hour) },
			func() { s.failDuringChange(s.IntN(2) == 0, 1+s.IntN(5)) },
		}
		if o.Nodes == 1 {
			steps = steps[:3]
		}
		for range 2 {
			steps[s.IntN(len(steps))]()
			s.repair()
		}
	})
}

// TestAdviceEnds runs the histories in which the advice once did not.
func TestAdviceEnds(t *testing.T) {
	sizetest.Slow(t)
	for name, step := range map[string]func(*commandSearch){
		"second failure during replace": func(s *commandSearch) { s.failDuringChange(true, 2) },
		"second failure during remove":  func(s *commandSearch) { s.failDuringChange(false, 2) },
		"copy over the Region":          func(s *commandSearch) { s.unpackCopy(false) },
		"copy over the data directory":  func(s *commandSearch) { s.unpackCopy(true) },
	} {
		t.Run(name, func(t *testing.T) {
			o := operate.Options{Regions: []string{east}, Nodes: 3}
			withCommandSearch(t, rand.New(rand.NewPCG(1, 0)), o, func(s *commandSearch) {
				step(s)
				s.repair()
			})
		})
	}
}

func TestAdvanceEndsBesideBlockedRecovery(t *testing.T) {
	o := operate.Options{Regions: []string{east, west, thirdRegion}, Nodes: 1}
	withCommandSearch(t, rand.New(rand.NewPCG(1, 0)), o, func(s *commandSearch) {
		for range 8 { // each deletion is a step of the advance
			key := s.user(west).Make(false)
			must(s.t, second(s.user(west).ScheduleKeyDeletion(s.t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: &key})))
			time.Sleep(2 * time.Second)
		}
		s.advance(31 * 24 * time.Hour)
	})
}

func withCommandSearch(t *testing.T, r *rand.Rand, o operate.Options, test func(*commandSearch)) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: o})
		s := &commandSearch{disaster: disaster{Rand: r, t: t, c: c}, texts: map[string][]byte{}}
		s.addKey()
		test(s)
	})
}

func (s *commandSearch) user(region string) kmstest.User {
	return s.c.KMS(region).Trying(testkit.ElectionAttempts)
}

// addKey creates a key that rotates and has a replica in every Region, and waits until all nodes have it.
func (s *commandSearch) addKey() {
	key := s.user(east).Make(true)
	rotation := &kms.EnableKeyRotationInput{KeyId: &key, RotationPeriodInDays: new(int32(90))}
	must(s.t, second(s.user(east).EnableKeyRotation(s.t.Context(), rotation)))
	for _, region := range s.c.File.Names()[1:] {
		s.user(east).Replicate(key, s.user(region))
	}
	s.texts[key] = s.user(east).Seal(key, key)
	s.c.Verify()
}

// nodes returns the nodes of east in random order.
func (s *commandSearch) nodes() []string {
	reload(s.t, s.c)
	names := s.c.File.Regions[0].Names()
	s.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names
}

func (s *commandSearch) loseDisk(name string) {
	s.t.Logf("%s loses its disk", name)
	must(s.t, s.c.Kill(s.t.Context(), name))
	dir, err := filepath.EvalSymlinks(string(s.c.Dir.Node(name)))
	must(s.t, err)
	must(s.t, os.RemoveAll(dir))
	must(s.t, os.RemoveAll(string(s.c.Dir.Node(name))))
}

// interrupt kills a command at its step-th progress message.
func (s *commandSearch) interrupt(step int, command string) {
	message := interruptAt(s.t, s.c, step, true, func(ctx context.Context) error { return runAdvice(ctx, s.c, command) })
	s.t.Logf("%s is killed at %q", command, message)
	time.Sleep(time.Second) // old node directories are named by the time
}

// failDuringChange interrupts the replacement or removal of a node, and then loses the disk of another.
func (s *commandSearch) failDuringChange(replace bool, step int) {
	nodes := s.nodes()
	if len(nodes) < 3 {
		return
	}
	if replace {
		s.loseDisk(nodes[0])
		s.c.Leader(east)
		s.interrupt(step, "replace "+nodes[0])
	} else {
		s.interrupt(step, "remove "+nodes[0])
	}
	s.loseDisk(nodes[1])
}

// interruptRecovery leaves one disk, and interrupts the recovery from it.
func (s *commandSearch) interruptRecovery(step int) {
	nodes := s.nodes()
	for _, name := range nodes[1:] {
		s.loseDisk(name)
	}
	must(s.t, s.c.Kill(s.t.Context(), nodes[0]))
	s.interrupt(step, "recover-region "+east+" --force")
}

func (s *commandSearch) recoverEast() {
	must(s.t, s.c.Stop(s.t.Context(), s.nodes()...))
	must(s.t, runAdvice(s.t.Context(), s.c, "recover-region "+east+" --force"))
	time.Sleep(time.Second) // old node directories are named by the time
}

// unpackCopy puts a copy from before a recovery over the newer files, without deleting any, as tar does. With whole,
// the copy includes the Region's entry in cluster.json, and its watermarks.
func (s *commandSearch) unpackCopy(whole bool) {
	ctx, nodes := s.t.Context(), s.nodes()
	s.t.Logf("copy %s, recover it, and unpack the copy over it; whole: %t", east, whole)
	must(s.t, s.c.Stop(ctx, nodes...))
	entry := s.c.File.Regions[0]
	var dirs []string
	for _, name := range nodes {
		dirs = append(dirs, string(s.c.Dir.Node(name)))
	}
	if whole {
		dirs = append(dirs, s.c.Dir.Watermarks())
	}
	copies := map[string]string{}
	for _, dir := range dirs {
		copies[dir] = nodetest.TempDir(s.t)
		copyTree(s.t, dir, copies[dir])
	}

	s.recoverEast()
	if s.IntN(2) == 0 {
		s.user(east).Make(false) // the copy's key ring cannot decrypt it
	}
	s.c.Verify()
	must(s.t, s.c.Stop(ctx, nodes...))

	for dir, copied := range copies {
		unpackOver(s.t, copied, dir)
	}
	if whole {
		reload(s.t, s.c)
		s.c.File.Regions[0] = entry
		must(s.t, layout.WriteCluster(s.c.Dir, s.c.File))
	}
}

func unpackOver(t *testing.T, from, to string) {
	must(t, fs.WalkDir(os.DirFS(from), ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.IsDir() {
			return os.MkdirAll(filepath.Join(to, path), 0o700)
		}
		data, err := os.ReadFile(filepath.Join(from, path))
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(to, path), data, 0o600)
	}))
}

// blockRecovery recovers east from a backup while a third Region is stopped, whose latest life only west knows. The
// responses of west then do not count, and east keeps querying it.
func (s *commandSearch) blockRecovery() {
	ctx, safe := s.t.Context(), s.t.TempDir()
	saved := operate.BackupOptions{Region: east, To: filepath.Join(safe, "backup"), Keyring: filepath.Join(safe, "ring")}
	must(s.t, second(s.c.BackupWith(ctx, saved)))
	must(s.t, s.c.Stop(ctx, thirdRegion+"/1"))
	must(s.t, runAdvice(ctx, s.c, "recover-region "+thirdRegion+" --force"))
	must(s.t, awaitConverged(s.t, s.c))

	must(s.t, s.c.Stop(ctx, thirdRegion+"/1"))
	s.loseDisk(east + "/1")
	must(s.t, runAdvice(ctx, s.c, "recover-region "+east+" --backup "+saved.To+" --keyring "+saved.Keyring))
	time.Sleep(time.Second) // old node directories are named by the time
}

// advance moves the clock, if possible while a recovery is blocked.
func (s *commandSearch) advance(d time.Duration) {
	const limit = time.Minute
	s.t.Logf("advance by %v", d)
	reload(s.t, s.c)
	before := s.c.File.ClockOffsetSeconds
	if len(s.c.File.Regions) > 1 {
		s.blockRecovery()
	}

	start := time.Now()
	err := s.c.AdvanceClock(s.t.Context(), d, ignoreDueEvent)
	if err != nil && !errors.Is(err, operate.ErrUnknown) {
		s.t.Fatal(err)
	}
	if took := time.Since(start); took > limit { // in virtual time
		s.t.Fatalf("the advance took %v, want at most %v: %v", took, limit, err)
	}
	reload(s.t, s.c)
	if moved := time.Duration(s.c.File.ClockOffsetSeconds-before) * time.Second; moved != d {
		s.t.Fatalf("the clock moved by %v, want %v", moved, d)
	}
}

// repair follows the advice, and checks the result.
func (s *commandSearch) repair() {
	s.followAdvice()
	reload(s.t, s.c)
	for text, blob := range s.texts {
		s.user(east).Opens(blob, text)
	}
	must(s.t, awaitConverged(s.t, s.c))
	kmstest.Eventually(s.t, "every Region has the cluster's clock", func() error {
		var offsets []int64
		for _, r := range s.c.File.Regions {
			leader, err := s.c.Client().Leader(s.t.Context(), &r)
			if err != nil {
				return err
			}
			clock, err := leader.Clock(s.t.Context())
			if err != nil {
				return err
			}
			offsets = append(offsets, clock.OffsetMillis/1000)
		}
		if want := s.c.File.ClockOffsetSeconds; slices.Min(offsets) != want || slices.Max(offsets) != want {
			return fmt.Errorf("the offsets are %v, want %d", offsets, want)
		}
		return nil
	})
	s.addKey()
}
