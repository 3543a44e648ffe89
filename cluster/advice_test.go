package cluster_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/bubbletest"
	"github.com/meridian-kms/meridian/cluster/clustertest"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/region/fault"
	"github.com/meridian-kms/meridian/region/layout"
)

// typed does what somebody does who types a command of an advice.
func typed(ctx context.Context, c *bubbletest.Cluster, command string) (err error) {
	if c.File, err = layout.ReadCluster(c.Dir); err != nil { // as each command does
		return err
	}
	words := strings.Fields(command)
	verb, args := words[0], words[1:]
	switch verb {
	case "start", "restart":
		var nodes []string
		for _, target := range args {
			names, err := c.Client().Resolve(ctx, target)
			if err != nil {
				return err
			}
			nodes = append(nodes, names...)
		}
		if verb == "restart" {
			return c.Restart(ctx, nodes...)
		}
		return c.Start(ctx, nodes...)
	case "remove":
		return second(c.Remove(ctx, args[0], false))
	case "replace":
		return second(c.Replace(ctx, args[0], false))
	case "heal":
		return c.Heal(ctx, "", "")
	case "recover-region":
		from := cluster.Rescue{Empty: slices.Contains(args, "--empty")}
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
	return fmt.Errorf("nobody can type %q here", command)
}

// TestTheAdviceLeadsHome loses processes, files, disks and whole machines at random, up to all of a Region, and then does only what the advice
// says. That always ends, with every key that a node or a backup had. MERIDIAN_LOSSES is how often, and MERIDIAN_LOSS_SEED the first seed.
func TestTheAdviceLeadsHome(t *testing.T) {
	first := clustertest.Setting(t, "MERIDIAN_LOSS_SEED", 4) // this seed and the next two draw the three layouts below
	for seed := first; seed < first+clustertest.Setting(t, "MERIDIAN_LOSSES", 3); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			d := &disaster{Rand: rand.New(rand.NewPCG(uint64(seed), 0))}
			regions := []string{east, west}
			switch d.IntN(4) {
			case 0, 1:
				story(t, regions, func(t *testing.T, c *bubbletest.Cluster) { d.tell(t, c) })
			case 2: // each Region has a node at home
				onMachines(t, regions, 2, d.tell)
			case 3:
				onMachines(t, regions, 3, func(t *testing.T, c *bubbletest.Cluster, guests ...*bubbletest.Guest) {
					for _, region := range regions {
						must(t, second(c.Remove(t.Context(), region+"/1", true)))
					}
					d.tell(t, c, guests...)
				})
			}
		})
	}
}

// disaster is what happens to a cluster in one such story.
type disaster struct {
	*rand.Rand
	t      *testing.T
	c      *bubbletest.Cluster
	guests []*bubbletest.Guest          // the machines beside the home; none: all nodes are at home
	gone   []*bubbletest.Guest          // of them those that nobody can start
	blobs  map[string]map[string][]byte // that must open at the end, by Region and text
}

func (d *disaster) tell(t *testing.T, c *bubbletest.Cluster, guests ...*bubbletest.Guest) {
	d.t, d.c, d.guests = t, c, guests
	d.fill()
	d.strike()
	d.mend()
	for _, g := range d.gone { // at last they are found, and started
		g.On()
	}
	if len(d.gone) > 0 {
		time.Sleep(time.Minute)
		d.mend()
	}
	for region, texts := range d.blobs {
		for text, blob := range texts {
			c.KMS(region).Patient().Opens(blob, text)
		}
	}
	kmstest.Eventually(t, "no node stands in for machines that are there", func() (err error) {
		c.File, err = layout.ReadCluster(c.Dir)
		if err == nil && slices.ContainsFunc(c.File.Regions, func(r layout.Region) bool { return r.StandIn != "" && len(r.Nodes) > 1 }) {
			err = fmt.Errorf("%+v", c.File.Regions)
		}
		return err
	})
	c.Sound()
}

// fill makes keys and backups.
func (d *disaster) fill() {
	c, safe, regions := d.c, d.t.TempDir(), []string{east, west}
	d.blobs = map[string]map[string][]byte{east: {}, west: {}}
	for i, region := range regions {
		us, them := c.KMS(region), c.KMS(regions[1-i])
		shared := us.Make(true)
		us.Replicate(shared, them)
		d.blobs[region]["shared"], d.blobs[region]["private"] = us.Seal(shared, "shared"), us.Seal(us.Make(false), "private")
	}
	c.Sound()
	for _, region := range regions {
		must(d.t, second(c.Backup(d.t.Context(), region, filepath.Join(safe, region+".backup"))))
		must(d.t, c.BackupRing(region, filepath.Join(safe, region)))
	}
	for _, region := range regions {
		d.blobs[region]["late"] = c.KMS(region).Seal(c.KMS(region).Make(false), "late") // which no backup has
	}
	c.Sound()
}

// strike loses what is lost. A text of which no copy is left is none that must open at the end.
func (d *disaster) strike() {
	t, c, ctx := d.t, d.c, d.t.Context()
	if d.IntN(3) == 0 {
		must(t, c.AddFault(ctx, fault.Rule{Kind: fault.Partition, A: east, B: west}))
	}
	machines := 0 // that keep their disks
	for _, g := range d.guests {
		switch fate := d.IntN(6); fate {
		case 0:
			t.Logf("%s is gone", g.Addr)
			g.Off()
			d.gone = append(d.gone, g)
		case 1:
			t.Logf("%s loses its disks", g.Addr)
			g.Off()
			g.Wipe()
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
		worst := d.IntN(4) // 0: this Region has a bad day
		for _, name := range region.Here() {
			switch what := d.IntN(6); {
			case worst == 0 || what == 0:
				t.Logf("%s loses its disk", name)
				loseDisk(t, c, name)
				continue
			case what == 1:
				t.Logf("%s is killed, and its key ring spoilt", name)
				must(t, c.Kill(ctx, name))
				spoil(t, c.Dir.Node(name).Keystore())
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

// mend does what the advice says, until there is none.
func (d *disaster) mend() {
	var done []string
	for {
		s, err := d.c.Client().Status(d.t.Context())
		must(d.t, err)
		advice := s.Advice()
		if len(advice) == 0 {
			return
		}
		command := advice[0].Next
		if command == "" && len(done) > 0 && done[len(done)-1] == "wait" {
			command = advice[0].Else
		}
		if command == "" { // an election is under way, or machines have to be started
			for _, g := range d.guests {
				if !slices.Contains(d.gone, g) {
					g.On()
				}
			}
			time.Sleep(10 * time.Second)
			done = append(done, "wait")
			continue
		}
		err = typed(d.t.Context(), d.c, command)
		d.t.Logf("%s\n%s: %v", s.Text(), command, err)
		var step strings.Builder
		step.WriteString(command)
		for _, r := range s.Regions {
			for _, n := range r.Nodes {
				step.WriteString(fmt.Sprint("; ", n.Name, " ", n.State, n.Lost))
			}
		}
		if done = append(done, step.String()); slices.Index(done, step.String()) < len(done)-1 || len(done) > 30 {
			d.t.Fatalf("the advice goes in a circle: %s", command)
		}
	}
}
