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

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/layout"
)

// Main runs the current process as a fake node, gateway or supervisor and exits, if the command
// line names one of those roles. Otherwise it returns. Call it first in TestMain, because the
// cluster re-executes the test binary for each of its processes.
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
	_ = flags.Parse(os.Args[2:]) // flag.ExitOnError handles errors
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
	c, err := operate.Open(data, p, func(format string, args ...any) { log.Info(fmt.Sprintf(format, args...)) })
	if err != nil {
		return err
	}
	if role == "supervise" {
		return c.Supervise(ctx)
	}
	return gateway.New(gateway.Config{File: c.File, Dir: c.Dir, Log: log}).Run(ctx)
}

// portRanges holds the first port of each range used by test clusters. A range has 1,000 KMS ports,
// followed by 1,000 internal and 1,000 NATS ports. The ranges avoid the default cluster's ports,
// which lie between them, and ports from 10000 up, which other tests bind without taking FreePort's
// locks.
var portRanges = [...]int{1100, 7000}

const (
	blockPorts = 100
	blocks     = 10 // port blocks per range
)

// FreePort reserves a block of free ports for a cluster of the given size and returns the
// gateway's port. A file lock keeps other tests, in any process, out of the block until the test ends.
func FreePort(t testing.TB, regions, nodes int) (port int) {
	t.Helper()
	testkit.Eventually(t, "a block of ports is free", func() error {
		for _, n := range rand.Perm(len(portRanges) * blocks) {
			port = portRanges[n/blocks] + n%blocks*blockPorts
			path := filepath.Join(os.TempDir(), fmt.Sprintf("meridian-test-ports-%d", port))
			// In /tmp, Linux's fs.protected_regular rejects O_CREATE on a file that another user's tests left.
			lock, err := os.Open(path)
			if os.IsNotExist(err) {
				lock, err = os.OpenFile(path, os.O_CREATE|os.O_RDONLY, 0o644)
			}
			if err != nil {
				continue
			}
			// Take the lock first: portsFree briefly binds the ports, which could break another
			// test's node while it restarts.
			err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
			if err == nil && portsFree(port, regions, nodes) {
				t.Cleanup(func() { lock.Close() })
				return nil
			}
			lock.Close()
		}
		return fmt.Errorf("no free port block in the ranges starting at %v", portRanges)
	})
	return port
}

func portsFree(port, regions, nodes int) bool {
	ports := []int{port}
	for i := 1; i <= regions; i++ {
		ports = append(ports, layout.RegionPort(port, i))
		for n := 1; n <= nodes; n++ {
			p := layout.RegionPort(port, i) + n
			ports = append(ports, p, p+layout.InternalOffset, p+layout.NATSOffset)
		}
	}
	for _, p := range ports {
		l, err := net.Listen("tcp", net.JoinHostPort(operate.DefaultHost, strconv.Itoa(p)))
		if err != nil {
			return false
		}
		l.Close()
	}
	return true
}
