package operate_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// runAdvice runs an advised command line through the Go API.
func runAdvice(ctx context.Context, c *bubbletest.Cluster, command string) (err error) {
	if c.File, err = layout.ReadCluster(c.Dir); err != nil { // reload cluster.json, as each CLI command does
		return err
	}
	words := strings.Fields(command)
	verb, args := words[0], words[1:]
	switch verb {
	case "start", "stop", "restart":
		var nodes []string
		for _, target := range args {
			names, err := c.Client().Resolve(ctx, target)
			if err != nil {
				return err
			}
			nodes = append(nodes, names...)
		}
		if verb == "stop" {
			return c.Stop(ctx, nodes...)
		}
		if verb == "restart" {
			return c.Restart(ctx, nodes...)
		}
		return c.Start(ctx, nodes...)
	case "remove":
		return second(c.Remove(ctx, args[0], false))
	case "replace":
		return second(c.Replace(ctx, args[0], false))
	case "verify":
		return second(c.Client().Verify(ctx))
	case "clock":
		span, err := operate.ParseSpan(args[1])
		if err != nil {
			return err
		}
		return c.AdvanceClock(ctx, span, ignoreDueEvent)
	case "heal":
		return c.Heal(ctx, "", "")
	case "recover-region":
		from := operate.RecoverOptions{Empty: slices.Contains(args, "--empty"), Force: slices.Contains(args, "--force")}
		for i, arg := range args {
			switch arg {
			case "--backup":
				from.Backup = args[i+1]
			case "--keyring":
				from.Keys = []string{args[i+1]}
			}
		}
		return second(c.RecoverRegion(ctx, args[0], from))
	}
	return fmt.Errorf("the search cannot run %q", command)
}

// TestRecoverySearch checks that following the repair advice always recovers the cluster. It runs
// seeded random histories of five kinds: "nodes" loses processes, disks and machines (see disaster),
// "commands" interrupts repairs, unpacks copies over newer files and advances the clock (see commandSearch),
// "lagging" leaves only a node that is behind, and mistypes passphrases (see laggingSearch),
// "rollbacks" puts back older copies of Regions, and restores only some Regions (see rollbackSearch),
// and "backups" mixes several clusters' backups with deletions, damage, crashes, restores, and copies
// of data directories (see backupSearch).
// MERIDIAN_TEST_SIZE sets the number of seeds of each kind, and MERIDIAN_TEST_SEED the first seed.
func TestRecoverySearch(t *testing.T) {
	sizetest.Slow(t)
	first := sizetest.Seed(t, 4) // seeds 4 to 6 cover the three layouts of searchNodeLosses
	count := sizetest.Budget(t, 3)
	run := func(name string, search func(*testing.T, *rand.Rand, int)) {
		t.Run(name, func(t *testing.T) {
			for seed := first; seed < first+count; seed++ {
				t.Run(fmt.Sprint(seed), func(t *testing.T) { search(t, rand.New(rand.NewPCG(uint64(seed), 0)), seed) })
			}
		})
	}
	run("nodes", searchNodeLosses)
	run("commands", searchCommands)
	run("lagging", searchLaggingSurvivor)
	run("rollbacks", searchRollbacks)
	run("backups", searchBackups)
}

var disabledKey = regexp.MustCompile(`arn:aws:kms:([\w-]+):\S+ \(Disabled\)`)

// enableReturnedKeys enables the keys that `doctor` lists as having returned to a recovered Region. Any other key that
// a recovery has disabled stays so, and fails the search.
func enableReturnedKeys(t *testing.T, c *bubbletest.Cluster) {
	for _, finding := range c.ReturnedKeyFindings(t.Context()) {
		for _, match := range disabledKey.FindAllStringSubmatch(finding, -1) {
			key, _, _ := strings.Cut(match[0], " ")
			t.Logf("enable %s", key)
			user := c.KMS(match[1]).Trying(testkit.ElectionAttempts)
			must(t, second(user.EnableKey(t.Context(), &kms.EnableKeyInput{KeyId: &key})))
		}
	}
	must(t, awaitConverged(t, c))
}

// searchNodeLosses runs one disaster on a randomly chosen layout.
func searchNodeLosses(t *testing.T, r *rand.Rand, _ int) {
	d := &disaster{Rand: r}
	regions := []string{east, west}
	switch d.IntN(4) {
	case 0, 1: // all nodes run on the coordinator host
		withCluster(t, regions, func(t *testing.T, c *bubbletest.Cluster) { d.run(t, c) })
	case 2: // one node per Region runs on the coordinator host
		withMachines(t, regions, 2, d.run)
	case 3: // all nodes are remote
		withMachines(t, regions, 3, func(t *testing.T, c *bubbletest.Cluster, remotes ...*bubbletest.Remote) {
			for _, region := range regions {
				must(t, second(c.Remove(t.Context(), region+"/1", true)))
			}
			d.run(t, c, remotes...)
		})
	}
}

// disaster loses processes, files, disks and machines at random, up to a whole Region, and then
// follows the advice. The advice must terminate and recover every key that a node or a backup had.
type disaster struct {
	*rand.Rand
	t       *testing.T
	c       *bubbletest.Cluster
	remotes []*bubbletest.Remote         // machines other than the coordinator host
	gone    []*bubbletest.Remote         // those that cannot be started
	wiped   []*bubbletest.Remote         // those that have lost their disks
	blobs   map[string]map[string][]byte // ciphertexts that must decrypt at the end, by Region and plaintext
}

func (d *disaster) run(t *testing.T, c *bubbletest.Cluster, remotes ...*bubbletest.Remote) {
	d.t, d.c, d.remotes = t, c, remotes
	d.fill()
	d.injectLosses()
	d.followAdvice()
	for _, g := range d.gone { // the lost machines return
		g.On()
	}
	if len(d.gone) > 0 {
		d.gone = nil
		time.Sleep(time.Minute)
		d.followAdvice()
	}
	for region, texts := range d.blobs {
		for text, blob := range texts {
			c.KMS(region).Trying(testkit.ElectionAttempts).Opens(blob, text)
		}
	}
	kmstest.Eventually(t, "all stand-in nodes are removed", func() (err error) {
		c.File, err = layout.ReadCluster(c.Dir)
		if err == nil && slices.ContainsFunc(c.File.Regions, func(r layout.Region) bool { return r.StandIn != "" && len(r.Nodes) > 1 }) {
			err = fmt.Errorf("%+v", c.File.Regions)
		}
		return err
	})
	c.Verify()
}

// fill creates keys and backups.
func (d *disaster) fill() {
	c, safe, regions := d.c, d.t.TempDir(), []string{east, west}
	d.blobs = map[string]map[string][]byte{east: {}, west: {}}
	for i, region := range regions {
		us, them := c.KMS(region), c.KMS(regions[1-i])
		shared := us.Make(true)
		us.Replicate(shared, them)
		d.blobs[region]["shared"], d.blobs[region]["private"] = us.Seal(shared, "shared"), us.Seal(us.Make(false), "private")
	}
	c.Verify()
	for _, region := range regions {
		must(d.t, second(c.Backup(d.t.Context(), region, filepath.Join(safe, region+".backup"))))
		must(d.t, c.BackupRing(region, filepath.Join(safe, region)))
	}
	for _, region := range regions {
		d.blobs[region]["late"] = c.KMS(region).Seal(c.KMS(region).Make(false), "late") // this key is in no backup
	}
	c.Verify()
}

// injectLosses applies the failures, and drops the ciphertexts whose key has no copy left.
func (d *disaster) injectLosses() {
	t, c, ctx := d.t, d.c, d.t.Context()
	if d.IntN(3) == 0 {
		must(t, c.AddFaults(ctx, fault.Rule{Kind: fault.Partition, A: east, B: west}))
	}
	machines := 0 // number of machines that keep their disks
	for _, g := range d.remotes {
		switch loss := d.IntN(6); loss {
		case 0:
			t.Logf("%s is gone", g.Addr)
			g.Off()
			d.gone = append(d.gone, g)
		case 1:
			t.Logf("%s loses its disks", g.Addr)
			g.Off()
			g.Wipe()
			d.wiped = append(d.wiped, g)
		case 2:
			t.Logf("%s loses its power", g.Addr)
			g.Off()
			machines++
		default:
			machines++
		}
	}
	file, err := layout.ReadCluster(c.Dir)
	must(t, err)
	for _, region := range file.Regions {
		kept := machines
		worst := d.IntN(4) // 0: the Region loses every local disk
		for _, name := range region.LocalNodes() {
			switch what := d.IntN(6); {
			case worst == 0 || what == 0:
				t.Logf("%s loses its disk", name)
				loseDisk(t, c, name)
				continue
			case what == 1:
				t.Logf("%s is killed and its key ring corrupted", name)
				must(t, c.Kill(ctx, name))
				corrupt(t, c.Dir.Node(name).Keystore())
				continue
			case what < 4:
				t.Logf("%s is killed", name)
				must(t, c.Kill(ctx, name))
			}
			kept++
		}
		if kept == 0 {
			delete(d.blobs[region.Name], "late")
		}
	}
}

// followAdvice runs the advised commands until no advice is left.
func (d *disaster) followAdvice() {
	var done []string
	waits := 0
	for {
		s, err := d.c.Client().Status(d.t.Context())
		must(d.t, err)
		advice := s.Advice()
		if len(advice) == 0 {
			return
		}
		command := advice[0].Next
		if command == "" && len(done) > 0 && done[len(done)-1] == "wait" {
			command = cmp.Or(advice[0].Else, d.recoveryForLostDisks(s))
		}
		if advice[0].Next == "" && strings.HasPrefix(advice[0].Else, "fence ") && len(s.Faults) > 0 {
			command = "heal" // the Region that a recovery waits for is only cut off
		}
		if strings.HasPrefix(command, "remove ") && d.namesRunningMachine(advice[0]) {
			// The problem does not persist: the machine is joining, and would join again after a removal.
			command = ""
		}
		if command == "" { // an election is under way, or machines have to be started
			for _, g := range d.remotes {
				if !slices.Contains(d.gone, g) {
					g.On()
				}
			}
			waits++
			if waits > 60 {
				d.t.Fatalf("the problem does not clear:\n%s", s.Text())
			}
			time.Sleep(10 * time.Second)
			done = append(done, "wait")
			continue
		}
		err = runAdvice(d.t.Context(), d.c, command)
		if err == nil && advice[0].FollowUp != "" {
			err = runAdvice(d.t.Context(), d.c, advice[0].FollowUp)
		}
		d.t.Logf("%s\n%s: %v", s.Text(), command, err)
		var step strings.Builder
		step.WriteString(command)
		for _, r := range s.Regions {
			for _, n := range r.Nodes {
				step.WriteString(fmt.Sprint("; ", n.Name, " ", n.State, n.Lost))
			}
		}
		if done = append(done, step.String()); slices.Index(done, step.String()) < len(done)-1 || len(done) > 30 {
			d.t.Fatalf("the advice loops: %s", command)
		}
	}
}

// recoveryForLostDisks returns the recovery, if any, that an operator needs who knows which disks are lost.
// The status shows only that their machines are silent.
func (d *disaster) recoveryForLostDisks(s view.Status) string {
	s.Regions = slices.Clone(s.Regions)
	for i := range s.Regions {
		nodes := slices.Clone(s.Regions[i].Nodes)
		for j, n := range nodes {
			isHost := func(r *bubbletest.Remote) bool { return r.Addr == n.Host }
			if n.State == view.Silent && slices.ContainsFunc(slices.Concat(d.gone, d.wiped), isHost) {
				nodes[j].State, nodes[j].Lost = view.Stopped, true
			}
		}
		s.Regions[i].Nodes = nodes
	}
	for _, a := range s.Advice() {
		if command := cmp.Or(a.Next, a.Else); strings.HasPrefix(command, "recover-region ") {
			return command
		}
	}
	return ""
}

// namesRunningMachine reports whether a is about a machine that has been started again.
func (d *disaster) namesRunningMachine(a view.Advice) bool {
	return slices.ContainsFunc(d.remotes, func(r *bubbletest.Remote) bool {
		return !slices.Contains(d.gone, r) && strings.Contains(a.Problem, r.Addr)
	})
}

// TestAdviceAfterInterruptedRecovery stops recover-region after it has installed the new node
// directories, which cluster.json does not know yet. The advice must continue from them.
func TestAdviceAfterInterruptedRecovery(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		ciphertext := c.KMS(east).Seal(c.KMS(east).Make(false), "kept")
		c.Verify()
		loseDisk(t, c, east+"/1")
		loseDisk(t, c, east+"/2")
		errCrash := errors.New("injected crash")
		c.SetBeforeStep(func(step string) error {
			if step == "write cluster file" {
				return errCrash
			}
			return nil
		})
		wantError(t, second(c.RecoverRegion(t.Context(), east, operate.RecoverOptions{})), errCrash)
		c.SetBeforeStep(nil)
		time.Sleep(time.Second) // old node directories are named by the time
		(&disaster{t: t, c: c}).followAdvice()
		c.KMS(east).Trying(testkit.ElectionAttempts).Opens(ciphertext, "kept")
	})
}
