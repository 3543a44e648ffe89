package operate_test

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// TestChangeAddresses restarts a cluster with different ports and a different peer address,
// although its Raft logs contain the old addresses.
func TestChangeAddresses(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		at := operate.Options{Regions: []string{east, west}, Nodes: 3, Port: 4566}
		c := bubbletest.New(t, bubbletest.Options{Options: at})
		key := c.KMS(east).Make(true)
		blob := c.KMS(east).Seal(key, "before")
		at.Port, at.ListenPeers = 4700, "10.0.0.1"
		if _, err := operate.Prepare(string(c.Dir), at, c.Program, t.Logf); !errors.Is(err, operate.ErrUsage) {
			t.Errorf("changing the ports of a running cluster: got %v, want ErrUsage", err)
		}
		kmstest.OK(t, c.Close())
		for _, name := range c.File.Nodes() { // move node directories off the simulated machines, which end with the first cluster
			place := string(c.Dir.Node(name))
			resolved, err := filepath.EvalSymlinks(place)
			kmstest.OK(t, errors.Join(err, os.Remove(place), os.Rename(resolved, place)))
		}

		next := bubbletest.New(t, bubbletest.Options{Options: at, DataDir: string(c.Dir)})
		next.KMS(east).Opens(blob, "before")
		next.KMS(east).Replicate(key, next.KMS(west))
		for range 2 { // each new leader must reach its peers
			kmstest.OK(t, next.Restart(t.Context(), next.Leader(east)))
			next.KMS(east).Trying(testkit.ElectionAttempts).Make(false)
		}
		_, err := next.Add(t.Context(), east, false)
		kmstest.OK(t, err)
		next.Verify()
	})
}

// TestRestoreWithUnresolvablePeerHost covers a Kubernetes Job that restores for a coordinator host
// whose DNS name does not resolve yet.
func TestRestoreWithUnresolvablePeerHost(t *testing.T) {
	safe := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: 1}})
		b, err := c.Backup(t.Context(), east, filepath.Join(safe, "backup"))
		kmstest.OK(t, err)
		o := operate.RestoreOptions{Backups: []string{b.File}, Keys: []string{string(c.Dir)}, Hosts: map[string]string{east + "/1": "a.example.com"}}
		o.ListenPeers = "home.example.com"
		_, _, err = operate.Restore(t.Context(), filepath.Join(safe, "again"), o, process.Program{Network: noDNS{memnet.New().Host()}}, t.Logf)
		kmstest.OK(t, err)
	})
}

// noDNS is a network on which example.com names do not resolve.
type noDNS struct{ network.Network }

func (n noDNS) Listen(addr string) (net.Listener, error) {
	if strings.Contains(addr, "example.com") {
		return nil, errors.New("no such host")
	}
	return n.Network.Listen(addr)
}

func TestListenOnOneAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := operate.Options{Regions: []string{east}, Nodes: 1, Port: 4566}
		o.Listen = new("127.0.0.2")
		watchdog := time.AfterFunc(time.Minute, func() { panic("the cluster does not become ready") }) // New has no timeout
		c := bubbletest.New(t, bubbletest.Options{Options: o})
		watchdog.Stop()
		for _, addr := range []string{"127.0.0.2:4566", "127.0.0.2:4576", "127.0.0.1:4566", "127.0.0.1:4576"} {
			kmstest.At(t, c.HTTP, east, addr).Make(false)
		}
	})
}
