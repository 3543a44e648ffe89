package gateway

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/api/inject"
	"github.com/meridian-kms/meridian/region/api/ticket"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/forward"
)

// pool load-balances requests over the nodes of one Region.
type pool struct {
	region     string
	dial       dial
	localNodes *forward.LocalNodes
	backends   atomic.Pointer[[]*backend] // copy-on-write
	counter    atomic.Uint64              // round-robin counter
	tickets    ticket.Issuer              // for the attempts of writes

	nodeReady      wake.Signal // broadcast when a node becomes ready
	requestArrived wake.Signal // broadcast for each client request
	probeNow       wake.Signal // broadcast when a request finds no ready node, or the nodes need a new ticket
}

// backend holds the connections to one node and its readiness.
type backend struct {
	name        string
	node        layout.Node
	host        string // host part of the node's address
	conns       *forward.ConnPool
	tickets     *ticket.Issuer // the pool's
	ready       atomic.Bool
	degraded    atomic.Bool               // it is a follower without a read lease; see avoidsDegraded
	respondedAt atomic.Pointer[time.Time] // when the node last responded to a request or a probe; nil if never
	stopProbes  context.CancelFunc        // stops the readiness probes; nil until they have started
}

func (b *backend) noteResponse() { b.respondedAt.Store(new(time.Now())) }

// respondedWithin reports whether the node has responded to a request or a probe in the last d.
func (b *backend) respondedWithin(d time.Duration) bool {
	at := b.respondedAt.Load()
	return at != nil && time.Since(*at) < d
}

// dial opens a connection to a node. A multiplexed connection carries concurrent requests.
type dial = func(ctx context.Context, n layout.Node, multiplexed bool) (net.Conn, error)

func newPool(r layout.Region, dial dial, localNodes *forward.LocalNodes) *pool {
	p := &pool{region: r.Name, dial: dial, localNodes: localNodes}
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

// hasAlternative reports whether a node that is not in tried is ready, and has responded in the last d.
func (p *pool) hasAlternative(tried []*backend, d time.Duration) bool {
	return slices.ContainsFunc(p.nodes(), func(b *backend) bool {
		return b.ready.Load() && b.respondedWithin(d) && !slices.Contains(tried, b)
	})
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
		b := &backend{name: n.Name, node: n, host: host, conns: forward.NewConnPool(dial), tickets: &p.tickets}
		if i := slices.IndexFunc(removed, func(was *backend) bool { return was.node == n }); i >= 0 {
			b = removed[i]
			removed = slices.Delete(removed, i, i+1)
		} else {
			b.conns.LocalServer = func() *httpserver.Server { return p.localNodes.Lookup(n.Name) }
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

// endAttempt notes that the gateway no longer waits for the write with ticket t. If that has overtaken another,
// every node learns so at once.
func (p *pool) endAttempt(t ticket.Ticket, decided bool) {
	overtook := p.tickets.End(t, decided)
	if overtook {
		p.probeNow.Broadcast()
	}
}

// Watch probes the readiness of all nodes until ctx is done. Periodically, and when [Gateway.Reload] is called, it
// rereads and applies cluster.json, which lists the nodes, and record.json, which turns the recording of
// requests on and off. [Gateway.Run] calls it; call it directly only when serving [Gateway.Handler] without Run.
func (g *Gateway) Watch(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	defer g.recorder.ShutDown()

	hasFiles := g.dir != "" // without a data directory, the initial configuration stays
	clusterFile := cachedClusterFile{content: g.file}
	var reloadDone chan struct{} // if a Reload call is waiting, closed when the files have been applied
	for {
		g.applyCluster(ctx, clusterFile.content, &probes) // starts and stops the probes
		if hasFiles {
			if err := g.recorder.Reload(g.dir); err != nil {
				g.log.Warn("cannot read the recording configuration", "err", err)
			}
		}
		if reloadDone != nil {
			close(reloadDone)
			reloadDone = nil
		}
		select {
		case <-ctx.Done():
			return
		case <-wake.Tick(g.timing.reloadInterval):
		case reloadDone = <-g.reloads:
		}
		if hasFiles {
			force := reloadDone != nil // Reload rereads the file even if it looks unchanged
			clusterFile.refresh(g.dir, force)
		}
	}
}

// cachedClusterFile is the last valid content of cluster.json.
type cachedClusterFile struct {
	content *layout.Cluster
	info    os.FileInfo // of the file just before content was read; nil at first
}

// refresh rereads the file if it has changed or force is set. After an error it keeps the old content; the
// commands that edit the file report errors.
func (f *cachedClusterFile) refresh(dir layout.Dir, force bool) {
	info, err := os.Stat(dir.ClusterFile())
	if err != nil {
		return
	}
	unchanged := f.info != nil && os.SameFile(f.info, info) && f.info.ModTime().Equal(info.ModTime())
	if unchanged && !force {
		return
	}
	if latest, err := layout.ReadCluster(dir); err == nil {
		f.content, f.info = latest, info
	}
}

// applyCluster brings the gateway up to date with file, the cluster's configuration: the Regions and nodes to
// route to, whether requests must wait, and how nodes are picked. It stops the readiness probes of the nodes
// that are gone, and starts a goroutine in probes for each new node.
func (g *Gateway) applyCluster(ctx context.Context, file *layout.Cluster, probes *sync.WaitGroup) {
	// The only Regions that come and go are those that are started when a request needs them (on demand).
	removedRegions := g.setOnDemand(file)
	for _, p := range removedRegions {
		for _, b := range p.nodes() {
			b.stopProbes()
		}
	}
	g.followLock() // delay requests while `meridian up` holds a file lock to create the initial keys
	// If the user chose a read consistency level, use another node for each request, so that stale reads show.
	g.rotateNodes.Store(file.Consistency != "")
	g.allowsStale.Store(!isLinearizable(file.Consistency))
	g.fixedIDs.Store(file.Fixed.IDs != "")
	for _, r := range file.Regions {
		p := g.pool(r.Name)
		if p == nil { // the Region is still starting, or the gateway must be restarted to serve it
			continue
		}
		removedNodes := p.set(r.Nodes)
		for _, b := range removedNodes {
			g.log.Info("node removed", "node", b.name)
			b.stopProbes()
		}
		for _, b := range p.nodes() {
			if isNew := b.stopProbes == nil; isNew {
				var probeCtx context.Context
				probeCtx, b.stopProbes = context.WithCancel(ctx)
				probes.Go(func() { g.watchNode(probeCtx, p, b) })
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
//   - The signal p.probeNow triggers a probe at once.
func (g *Gateway) watchNode(ctx context.Context, p *pool, b *backend) {
	defer b.conns.Close()
	gauge := g.metrics.ready.WithLabelValues(b.name)
	defer g.metrics.ready.DeleteLabelValues(b.name)
	// A signal's Wait does not block. It returns a channel that the next broadcast closes.
	requestArrived := p.requestArrived.Wait()
	lastRequest := time.Now()
	for interval := minProbeInterval; ; interval = min(2*interval, g.timing.probeInterval) {
		probeNow := p.probeNow.Wait() // subscribe before the probe, to avoid a lost wakeup
		probedAt := time.Now()
		ready := g.isReady(ctx, b)
		if ctx.Err() != nil {
			return
		}
		if ready != b.ready.Load() {
			interval = minProbeInterval // reset the backoff, because the state may soon change again
			g.log.Info("node readiness changed", "node", b.name, "ready", ready)
		}
		p.setReady(b, ready)
		if ready {
			gauge.Set(1)
		} else {
			gauge.Set(0)
		}

		// Update lastRequest, which decides whether the Region is idle.
		select {
		case <-requestArrived:
			requestArrived = p.requestArrived.Wait()
			lastRequest = time.Now()
		default:
		}

		// Wait until the next probe is due.
		var probeDue <-chan time.Time
		var idleEnded <-chan struct{} // stays nil, and so never fires, unless the Region is idle
		if idle := time.Since(lastRequest) > g.timing.idleAfter; ready && idle {
			probeDue = wake.Tick(g.timing.idleProbeInterval)
			idleEnded = requestArrived
		} else {
			probeDue = time.After(interval)
		}
		select {
		case <-ctx.Done():
			return
		case <-probeDue:
		case <-idleEnded:
		case <-probeNow:
			// During an outage every request sends this signal, so keep the probes minProbeInterval apart.
			<-time.After(minProbeInterval - time.Since(probedAt))
		}
	}
}

// isReady probes a node. If the probe times out while the node serves requests, the node is only busy, and
// keeps its readiness.
func (g *Gateway) isReady(ctx context.Context, b *backend) bool {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+b.node.KMS+"/_meridian/ready", nil)
	if err != nil {
		return false
	}
	resp := &forward.Response{Header: http.Header{}}
	// The node may lead next, and must then know which writes have been overtaken.
	directive := inject.Directive{Ticket: b.tickets.Decided().String()}
	extraHeader := http.Header{forward.RequestIDHeader: directive.Header("")}
	_, err = b.conns.Exchange(ctx, g.timing.probeTimeout, r, nil, extraHeader, resp)
	if err != nil {
		busy := errors.Is(err, os.ErrDeadlineExceeded) && b.respondedWithin(g.timing.probeTimeout)
		return busy && b.ready.Load()
	}
	b.noteResponse()
	b.degraded.Store(resp.Header[region.HeaderDegraded] != nil)
	return resp.Status == http.StatusOK
}
