package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/clustertest"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/region/layout"
)

const (
	east  = "us-east-1"
	west  = "eu-west-1"
	south = "ap-southeast-2"
	nodes = 3
)

func regions() []string { return []string{east, west, south} }

// cluster is a cluster of processes that one test has.
type cluster struct {
	t    *testing.T
	data string // its data folder
	port int    // of its front door
	slow bool   // commands have a lot to do
	by   string // program that runs commands, and so the nodes that they start; empty: the usual one
	env  []string
	// named: callers use the access key of the identity file in place of test.
	named bool
}

// place finds a folder and ports for a cluster of a test. What is made there ends with the test.
func place(t *testing.T, regions, nodes int) *cluster {
	t.Helper()
	port := clustertest.FreePort(t, regions, nodes)
	c := &cluster{t: t, data: filepath.Join(t.TempDir(), "cluster"), port: port}
	t.Cleanup(func() {
		if t.Failed() {
			c.explain(t)
		}
		ok(t, c.purge())
	})
	return c
}

// start starts a cluster, with what else `up` is told.
func start(t *testing.T, regions []string, nodes int, flags ...string) *cluster {
	t.Helper()
	c := place(t, len(regions), nodes)
	c.up(regions, nodes, flags...)
	return c
}

func (c *cluster) up(regions []string, nodes int, flags ...string) {
	c.t.Helper()
	c.do(c.t, append([]string{"up", "--detach", "--port", strconv.Itoa(c.port), "--regions", strings.Join(regions, ","), "--nodes", strconv.Itoa(nodes)}, flags...)...)
}

// purge stops everything and removes the data.
func (c *cluster) purge() error {
	_, err := c.run("down", "--purge")
	return err
}

// hang is how long no command takes, on the busiest machine.
const hang = 5 * time.Minute

// run runs a command of the program on this cluster and returns what it wrote to stdout.
func (c *cluster) run(args ...string) (string, error) {
	patience := hang
	if c.slow {
		patience *= 3
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, cmp.Or(c.by, program), args...)
	if cmd.Env = append(cleanEnv(), c.env...); c.data == "" {
		cmd.Dir = os.TempDir() // where no cluster is
	} else {
		cmd.Args = append(cmd.Args, "--data", c.data)
	}
	var out, progress bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &progress
	// A process that the command leaves behind must not hold its outputs: $(meridian up --detach) would hang.
	cmd.WaitDelay = 10 * time.Second
	if err := cmd.Run(); err != nil {
		return out.String(), fmt.Errorf("meridian %s: %w\n%s%s", strings.Join(args, " "), err, out.String(), progress.String())
	}
	return out.String(), nil
}

// cleanEnv is the environment without what would change where AWS clients go.
func cleanEnv() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "AWS_") || strings.HasPrefix(v, "MERIDIAN_")
	})
}

// do is run where failure fails the test.
func (c *cluster) do(t *testing.T, args ...string) string {
	t.Helper()
	out, err := c.run(args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// explain logs what helps to understand a failure.
func (c *cluster) explain(t *testing.T) {
	status, _ := c.run("status")
	t.Logf("status:\n%s", status)
	faults, _ := c.run("faults")
	t.Logf("faults:\n%s", faults)
	for _, r := range regions() {
		for n := 1; n <= nodes; n++ {
			name := layout.NodeName(r, n)
			text, err := os.ReadFile(layout.Dir(c.data).Node(name).Log())
			if err != nil {
				continue
			}
			lines := strings.Split(strings.TrimSpace(string(text)), "\n")
			t.Logf("log of %s:\n%s", name, strings.Join(lines[max(0, len(lines)-15):], "\n"))
		}
	}
}

func (c *cluster) status(t *testing.T) (s view.Status) {
	t.Helper()
	parse(t, c.do(t, "status", "-o", "json"), &s)
	return s
}

// region is what the status says of one Region.
func (c *cluster) region(t *testing.T, name string) view.RegionStatus {
	t.Helper()
	all := c.status(t).Regions
	return all[slices.IndexFunc(all, func(r view.RegionStatus) bool { return r.Region == name })]
}

func (c *cluster) nodeOf(t *testing.T, name string) view.NodeStatus {
	t.Helper()
	all := c.region(t, layout.RegionOf(name)).Nodes
	return all[slices.IndexFunc(all, func(n view.NodeStatus) bool { return n.Name == name })]
}

// leader returns the name of a Region's leader, once it has one.
func (c *cluster) leader(t *testing.T, region string) (name string) {
	t.Helper()
	kmstest.Eventually(t, region+" has a leader", func() error {
		if name = c.region(t, region).Leader; name == "" {
			return errors.New("it has none")
		}
		return nil
	})
	return name
}

// verify has the Regions agree, every node's log replayed and compared with its state, and what the Regions did judged.
func (c *cluster) verify(t *testing.T) {
	t.Helper()
	c.do(t, "lag", "--wait-converged", "--timeout", hang.String())
	c.do(t, "verify")
	c.do(t, "verify", "--invariants")
}

// filesWith names the files of the cluster that hold a text.
func (c *cluster) filesWith(t *testing.T, text []byte) (found []string) {
	t.Helper()
	ok(t, filepath.WalkDir(c.data, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		all, err := os.ReadFile(path)
		if bytes.Contains(all, text) {
			found = append(found, path)
		}
		return err
	}))
	return found
}

func parse(t *testing.T, text string, into any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), into); err != nil {
		t.Fatalf("not the JSON that was promised: %v\n%s", err, text)
	}
}

// door is the address of the front door; endpoint that of a Region; node that of one node, all host:port.
func (c *cluster) door() string { return address(c.port) }

func (c *cluster) endpoint(region string) string {
	return address(layout.RegionPort(c.port, 1+slices.Index(regions(), region)))
}

func (c *cluster) node(region string, n int) string {
	return address(layout.NodePort(c.port, 1+slices.Index(regions(), region), n))
}

func address(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
