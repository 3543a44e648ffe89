package bubbletest

import (
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// Remote simulates a remote machine that joins the cluster with one node per Region. Like a service
// manager, it reruns `join` whenever a node exits.
type Remote struct {
	Addr string

	coordinator *Cluster
	token       trust.Token
	disk        string
	services    []*service
}

// A service supervises a remote machine's node for one Region.
type service struct {
	region   string
	dir      string
	machines *nodetest.Machines
	cancel   context.CancelFunc // nil while the machine is powered off
	wg       sync.WaitGroup

	mu   sync.Mutex
	node string // name of the running node; empty if none
}

func (s *service) setNode(node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.node = node
}

// StartRemote starts a simulated remote machine at addr, which joins the cluster with the given token.
func (c *Cluster) StartRemote(addr string, token trust.Token) *Remote {
	g := &Remote{Addr: addr, coordinator: c, token: token, disk: nodetest.TempDir(c.t)}
	g.Wipe()
	c.t.Cleanup(g.Off)
	g.On()
	return g
}

// On powers the machine on. It does nothing if the machine is already running.
func (r *Remote) On() {
	for _, s := range r.services {
		if s.cancel != nil {
			continue
		}
		ctx, end := context.WithCancel(context.Background())
		s.cancel = end
		s.wg.Go(func() { r.serve(ctx, s) })
	}
}

func (r *Remote) serve(ctx context.Context, s *service) {
	for ctx.Err() == nil {
		host := r.coordinator.Machines.Net.HostAt(r.Addr)
		req := membership.JoinRequest{Region: s.region, Host: r.Addr, Network: host}
		d, name, err := membership.JoinWithRetry(ctx, s.dir, r.token, req, r.coordinator.logf)
		if err == nil {
			nodeCtx, stop := context.WithCancel(ctx)
			_, err = r.coordinator.runOnce(nodeCtx, s.machines, d, name, r.coordinator.log, func(config *node.Config) {
				config.Stop = stop
				s.setNode(name)
			})
			stop()
			s.setNode("")
		}
		if err != nil {
			r.coordinator.logf("%s: %s: %v", r.Addr, s.region, err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
}

// Off cuts the machine's power, if it is on. All data written so far survives.
func (r *Remote) Off() {
	for _, s := range r.services {
		s.mu.Lock()
		name := s.node
		s.mu.Unlock()
		if name != "" {
			if err := s.machines.CutPower(name, 100, rand.New(rand.NewPCG(0, 0))); err != nil {
				r.coordinator.t.Error(err)
			}
		}
		if s.cancel != nil {
			s.cancel()
			s.wg.Wait()
			s.cancel = nil
		}
	}
}

// Wipe erases the machine's disk. The machine must be powered off.
func (r *Remote) Wipe() {
	r.services = nil
	for _, region := range r.coordinator.File.Names() {
		dir := filepath.Join(r.disk, region)
		if err := os.RemoveAll(dir); err != nil {
			r.coordinator.t.Error(err)
		}
		machines := r.coordinator.Machines.OnSameNetwork(layout.Dir(dir), r.Addr)
		r.services = append(r.services, &service{region: region, dir: dir, machines: machines})
	}
}
