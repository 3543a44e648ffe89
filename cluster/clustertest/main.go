package clustertest

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/region/layout"
)

// Main runs this process as a part of a cluster if its command line says so, and ends it; otherwise it returns. A
// test binary calls it first in TestMain: the cluster starts the binary again for each process.
func Main() {
	if len(os.Args) < 2 {
		return
	}
	role := os.Args[1]
	switch role {
	case "node", "front", "supervise":
	default:
		return
	}
	flags := flag.NewFlagSet(role, flag.ExitOnError)
	data, name := flags.String("data", "", ""), flags.String("name", "", "")
	_ = flags.Parse(os.Args[2:]) // it exits on an error
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err := run(ctx, role, *data, *name); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func run(ctx context.Context, role, data, name string) error {
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	if role == "node" {
		return Node(ctx, layout.Dir(data), name, log)
	}
	p, err := process.ThisProgram()
	if err != nil {
		return err
	}
	c, err := cluster.Open(data, p, func(format string, args ...any) { log.Info(fmt.Sprintf(format, args...)) })
	if err != nil {
		return err
	}
	if role == "supervise" {
		return c.Supervise(ctx)
	}
	return frontdoor.New(frontdoor.Config{File: c.File, Dir: c.Dir, Log: log}).Run(ctx)
}

// Blocks of ports for test clusters. A cluster's KMS ports lie in one thousand, its internal and NATS ports in the two after it. Between
// the two groups is the usual cluster. From 10000 on are those that take any port, which know nothing of the locks here.
var groups = [...]int{1100, 7000}

const (
	blockPorts = 100
	blocks     = 10 // of a group
)

// FreePort finds a port for a front door with all ports above it free that a cluster of that size needs. The block is the test's until it
// ends: no other test gets it, in this process or in another.
func FreePort(t testing.TB, regions, nodes int) (port int) {
	t.Helper()
	kmstest.Eventually(t, "a block of ports is free", func() error {
		for _, n := range rand.Perm(len(groups) * blocks) {
			port = groups[n/blocks] + n%blocks*blockPorts
			lock, err := os.OpenFile(filepath.Join(os.TempDir(), fmt.Sprintf("meridian-test-ports-%d", port)), os.O_CREATE|os.O_RDONLY, 0o644)
			if err != nil {
				continue
			}
			// The lock comes first: free opens the ports for a moment, so it could take them from a node that starts again.
			if syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil && free(port, regions, nodes) {
				t.Cleanup(func() { lock.Close() })
				return nil
			}
			lock.Close()
		}
		return fmt.Errorf("other tests or programs have ports in each block from %v on", groups)
	})
	return port
}

func free(port, regions, nodes int) bool {
	ports := []int{port}
	for i := 1; i <= regions; i++ {
		ports = append(ports, layout.RegionPort(port, i))
		for n := 1; n <= nodes; n++ {
			p := layout.NodePort(port, i, n)
			ports = append(ports, p, p+layout.InternalOffset, p+layout.NATSOffset)
		}
	}
	for _, p := range ports {
		l, err := net.Listen("tcp", net.JoinHostPort(cluster.DefaultHost, strconv.Itoa(p)))
		if err != nil {
			return false
		}
		l.Close()
	}
	return true
}
