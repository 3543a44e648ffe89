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
	"syscall"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/clustertest"
	"github.com/meridian-kms/meridian/region/layout"
)

const (
	east  = "us-east-1"
	west  = "eu-west-1"
	south = "ap-southeast-2"
	nodes = 3
)

func regions() []string { return []string{east, west, south} }

// cluster is a multi-process cluster owned by one test.
type cluster struct {
	t      *testing.T
	data   string // data directory
	port   int    // gateway port
	slow   bool   // triples the command timeout, for large data sets
	binary string // meridian binary for commands and the nodes they start; empty for the default
	env    []string
	// useNamedKey makes clients sign with namedKey instead of the access key "test".
	useNamedKey bool
}

// newCluster reserves a data directory and ports without starting a cluster. Cleanup stops the
// cluster and deletes its data.
func newCluster(t *testing.T, regions, nodes int) *cluster {
	t.Helper()
	port := clustertest.FreePort(t, regions, nodes)
	c := &cluster{t: t, data: filepath.Join(t.TempDir(), "cluster"), port: port}
	t.Cleanup(func() {
		if t.Failed() {
			c.logDiagnostics(t)
		}
		ok(t, c.purge())
	})
	return c
}

// start starts a cluster, passing flags to `meridian up`.
func start(t *testing.T, regions []string, nodes int, flags ...string) *cluster {
	t.Helper()
	c := newCluster(t, len(regions), nodes)
	c.up(regions, nodes, flags...)
	return c
}

func (c *cluster) up(regions []string, nodes int, flags ...string) {
	c.t.Helper()
	c.do(c.t, append([]string{"up", "--detach", "--port", strconv.Itoa(c.port), "--regions", strings.Join(regions, ","), "--nodes", strconv.Itoa(nodes)}, flags...)...)
}

// purge stops the cluster and deletes its data directory.
func (c *cluster) purge() error {
	_, err := c.run("down", "--purge")
	return err
}

// commandTimeout is long enough that only a hung command reaches it, even on a busy machine.
const commandTimeout = 5 * time.Minute

// run runs a meridian command against this cluster and returns its stdout.
func (c *cluster) run(args ...string) (string, error) {
	timeout := commandTimeout
	if c.slow {
		timeout *= 3
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, cmp.Or(c.binary, program), args...)
	if cmd.Env = append(cleanEnv(), c.env...); c.data == "" {
		cmd.Dir = os.TempDir() // avoid finding a .meridian directory by accident
	} else {
		cmd.Args = append(cmd.Args, "--data", c.data)
	}
	var out, progress bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &progress
	// Fail if a background child keeps stdout or stderr open, since $(meridian up --detach) would
	// then hang in a shell.
	cmd.WaitDelay = 10 * time.Second
	if err := cmd.Run(); err != nil {
		return out.String(), fmt.Errorf("meridian %s: %w\n%s%s", strings.Join(args, " "), err, out.String(), progress.String())
	}
	return out.String(), nil
}

// cleanEnv returns the environment without AWS_* and MERIDIAN_* variables, which could redirect
// clients, and without GOGC, which `make test` sets and which stops a node from tuning its collector.
func cleanEnv() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "AWS_") || strings.HasPrefix(v, "MERIDIAN_") || strings.HasPrefix(v, "GOGC=")
	})
}

// writeScript writes an executable file. It blocks forks meanwhile: a child of a parallel test would
// inherit the open file until its execve, and running the script would fail with ETXTBSY.
func writeScript(t *testing.T, path, text string) {
	t.Helper()
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	ok(t, os.WriteFile(path, []byte(text), 0o700))
}

// do runs a meridian command and returns its stdout, failing the test on error.
func (c *cluster) do(t *testing.T, args ...string) string {
	t.Helper()
	out, err := c.run(args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// logDiagnostics logs the cluster status, active faults and the tail of each node's log.
func (c *cluster) logDiagnostics(t *testing.T) {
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

// region returns one Region's entry from `meridian status`.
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

// leader waits until a Region has a leader and returns the leader's name.
func (c *cluster) leader(t *testing.T, region string) (name string) {
	t.Helper()
	kmstest.Eventually(t, region+" has a leader", func() error {
		if name = c.region(t, region).Leader; name == "" {
			return errors.New("no leader")
		}
		return nil
	})
	return name
}

// verify waits for replication to converge, checks each node's state against a replay of its log,
// and checks the cross-Region invariants.
func (c *cluster) verify(t *testing.T) {
	t.Helper()
	c.do(t, "lag", "--wait-converged", "--timeout", commandTimeout.String())
	c.do(t, "verify")
	c.do(t, "verify", "--invariants")
}

// filesWith returns the files in the data directory that contain text.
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
		t.Fatalf("invalid JSON output: %v\n%s", err, text)
	}
}

// gatewayAddr returns the host:port of the gateway, which routes requests to Regions.
func (c *cluster) gatewayAddr() string { return address(c.port) }

func (c *cluster) endpoint(region string) string {
	return address(layout.RegionPort(c.port, 1+slices.Index(regions(), region)))
}

func (c *cluster) node(region string, n int) string {
	return address(layout.RegionPort(c.port, 1+slices.Index(regions(), region)) + n)
}

func address(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
