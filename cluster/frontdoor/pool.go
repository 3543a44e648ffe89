package frontdoor

import (
	"context"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/eventlog/wake"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/httpserver"
	"github.com/meridian-kms/meridian/region/layout"
)

// pool load-balances requests over the nodes of one Region.
type pool struct {
	region   string
	dial     dial
	near     *forward.LocalNodes
	backends atomic.Pointer[[]*backend] // copy-on-write
	counter  atomic.Uint64              // round-robin counter

	nodeReady wake.Signal // broadcast when a node becomes ready
	requested wake.Signal // broadcast for each client request
	starved   wake.Signal // broadcast when a request finds no ready node
}

// backend holds the connections to one node and its readiness.
type backend struct {
	name       string
	node       layout.Node
	host       string // host part of the node's address
	conns      *forward.ConnPool
	ready      atomic.Bool
	stopProbes context.CancelFunc // stops the readiness probes; nil until they have started
}

// dial opens a connection to a node. A multiplexed connection carries concurrent requests.
type dial = func(ctx context.Context, n layout.Node, multiplexed bool) (net.Conn, error)

func newPool(r layout.Region, dial dial, near *forward.LocalNodes) *pool {
	p := &pool{region: r.Name, dial: dial, near: near}
	p.backends.Store(new([]*backend))
	p.set(r.Nodes)
	return p
}

// pick returns a ready node that is not in tried, or nil. Requests go round-robin across hosts.
// Nodes on one host share its CPUs, so one of them receives all of the host's requests for each
// sticky interval, which avoids waking the others. If sticky is 0, pick rotates through the nodes
// on every request.
func (p *pool) pick(tried []*backend, sticky time.Duration) *backend {
	backends := p.nodes()
	eligible := func(b *backend) bool { return b.ready.Load() && !slices.Contains(tried, b) }
	offset := int(p.counter.Add(1) % uint64(len(backends)))
	for i := range backends {
		next := backends[(offset+i)%len(backends)]
		if !eligible(next) {
			continue
		}
		if sticky > 0 {
			offset := int(time.Now().UnixNano() / int64(sticky) % int64(len(backends)))
			for i := range backends {
				if b := backends[(offset+i)%len(backends)]; b.host == next.host && eligible(b) {
					return b
				}
			}
		}
		return next
	}
	return nil
}

// nodes returns a snapshot of the Region's backends.
func (p *pool) nodes() []*backend { return *p.backends.Load() }

// set replaces the pool's nodes and returns the removed backends. Unchanged nodes keep their
// connections and readiness.
func (p *pool) set(nodes []layout.Node) (removed []*backend) {
	removed = slices.Clone(p.nodes())
	var next []*backend
	for _, n := range nodes {
		host, _, _ := net.SplitHostPort(n.KMS)
		dial := func(ctx context.Context, multiplexed bool) (net.Conn, error) { return p.dial(ctx, n, multiplexed) }
		b := &backend{name: n.Name, node: n, host: host, conns: forward.NewConnPool(dial)}
		if i := slices.IndexFunc(removed, func(was *backend) bool { return was.node == n }); i >= 0 {
			b = removed[i]
			removed = slices.Delete(removed, i, i+1)
		} else {
			b.conns.Near = func() *httpserver.Server { return p.near.Lookup(n.Name) }
		}
		next = append(next, b)
	}
	p.backends.Store(&next)
	return removed
}

func (p *pool) setReady(b *backend, ready bool) {
	if was := b.ready.Swap(ready); ready && !was {
		p.nodeReady.Broadcast()
	}
}

// Watch probes the readiness of all nodes and reloads cluster.json and record.json until ctx is
// done. [Door.Run] calls it; call it directly only when serving [Door.Handler] without Run.
func (d *Door) Watch(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	defer d.recorder.apply(recordConfig{}) // stops any recording

	var reloadDone chan struct{} // if a Reload call is waiting, closed when the files have been applied
	var loaded os.FileInfo       // cluster.json before it was last read
	file := d.file
	for {
		d.applyCluster(ctx, file, &probes)
		if d.dir != "" {
			if o, err := loadRecordConfig(d.dir); err == nil {
				d.recorder.apply(o)
			} else {
				d.log.Warn("cannot read the recording configuration", "err", err)
			}
		}
		if reloadDone != nil {
			close(reloadDone)
			reloadDone = nil
		}
		select {
		case <-ctx.Done():
			return
		case <-wake.Tick(d.timing.reloadInterval):
		case reloadDone = <-d.reloads:
		}
		if d.dir == "" {
			continue
		}
		// On error, keep the old configuration; the commands that edit the file report errors.
		info, err := os.Stat(d.dir.ClusterFile())
		if err != nil {
			continue
		}
		unchanged := loaded != nil && os.SameFile(loaded, info) && loaded.ModTime().Equal(info.ModTime())
		forced := reloadDone != nil // Reload rereads the file even if it looks unchanged
		if unchanged && !forced {
			continue
		}
		if latest, err := layout.ReadCluster(d.dir); err == nil {
			file, loaded = latest, info
		}
	}
}

// applyCluster updates the routing table to match file. It stops the readiness probes of the Regions and
// nodes that are gone, and starts a goroutine in probes for each new node.
func (d *Door) applyCluster(ctx context.Context, file *layout.Cluster, probes *sync.WaitGroup) {
	// Only Regions that started on demand can be removed, by a reset.
	removedRegions := d.setOnDemand(file)
	for _, p := range removedRegions {
		for _, b := range p.nodes() {
			b.stopProbes()
		}
	}
	d.followLock() // delay requests while `meridian up` holds the file lock for seeding the cluster
	// With `up --consistency`, use another node for each request, so that clients can observe stale reads.
	d.rotateNodes.Store(file.Consistency != "")
	for _, r := range file.Regions {
		p := d.pool(r.Name)
		if p == nil { // still starting on demand, or added in a way that needs a restart
			continue
		}
		for _, b := range p.set(r.Nodes) {
			d.log.Info("node removed", "node", b.name)
			b.stopProbes()
		}
		for _, b := range p.nodes() {
			if b.stopProbes == nil {
				var watched context.Context
				watched, b.stopProbes = context.WithCancel(ctx)
				probes.Go(func() { d.watchNode(watched, p, b) })
			}
		}
	}
}

// minProbeInterval is the readiness probe interval right after a node's state changes. It then
// backs off exponentially to timing.probeInterval.
const minProbeInterval = 5 * time.Millisecond

// watchNode probes the readiness of node b until ctx is done. The interval starts short after each change of
// readiness and doubles up to probeInterval, with two exceptions:
//   - While the Region gets no requests, a ready node is probed less often, until the next request arrives.
//   - A request that finds no ready node signals p.starved, which triggers a probe at once.
func (d *Door) watchNode(ctx context.Context, p *pool, b *backend) {
	defer b.conns.Close()
	gauge := d.metrics.ready.WithLabelValues(b.name)
	defer d.metrics.ready.DeleteLabelValues(b.name)
	// A signal's Wait does not block. It returns a channel that the next broadcast closes.
	requested, lastRequest := p.requested.Wait(), time.Now()
	for wait := minProbeInterval; ; wait = min(2*wait, d.timing.probeInterval) {
		starved := p.starved.Wait() // before the probe, to avoid a lost wakeup
		probed := time.Now()
		ready := d.isReady(ctx, b)
		if ctx.Err() != nil {
			return
		}
		if ready != b.ready.Load() {
			wait = minProbeInterval // reset the backoff, because the state may soon change again
			d.log.Info("node readiness changed", "node", b.name, "ready", ready)
		}
		p.setReady(b, ready)
		if ready {
			gauge.Set(1)
		} else {
			gauge.Set(0)
		}
		select {
		case <-requested: // a request has arrived since the last check
			requested, lastRequest = p.requested.Wait(), time.Now()
		default:
		}
		var next <-chan time.Time
		var resume <-chan struct{} // nil unless the Region is idle
		if ready && time.Since(lastRequest) > d.timing.idleAfter {
			next, resume = wake.Tick(d.timing.idleProbeInterval), requested
		} else {
			next = time.After(wait)
		}
		select {
		case <-ctx.Done():
			return
		case <-next:
		case <-resume:
		case <-starved:
			// Probe at once, but not once per request of a flood that arrives during an outage.
			<-time.After(minProbeInterval - time.Since(probed))
		}
	}
}

func (d *Door) isReady(ctx context.Context, b *backend) bool {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+b.node.KMS+"/_meridian/ready", nil)
	if err != nil {
		return false
	}
	resp := &forward.Response{Header: http.Header{}}
	_, err = b.conns.Exchange(ctx, d.timing.probeTimeout, r, nil, nil, resp)
	return err == nil && resp.Status == http.StatusOK
}
