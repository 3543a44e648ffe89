package frontdoor

import (
	"context"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/httpserver"
	"github.com/meridian-kms/meridian/region/layout"
)

// pool is the nodes of one Region.
type pool struct {
	region   string
	dial     dial
	near     *forward.Near
	backends atomic.Pointer[[]*backend] // replaced, never changed
	turn     atomic.Uint64              // spreads calls

	mu      sync.Mutex
	changed chan struct{} // closed when a node becomes ready
}

// backend is one node, as the front door sees it.
type backend struct {
	name   string
	node   layout.Node
	host   string // its machine
	conns  *forward.ConnPool
	ready  atomic.Bool
	forget context.CancelFunc // ends the questions whether it is ready; nil: none were asked yet
}

// dial opens a connection to a node; with many, one that carries many calls at once.
type dial = func(ctx context.Context, n layout.Node, many bool) (net.Conn, error)

func newPool(r layout.Region, dial dial, near *forward.Near) *pool {
	p := &pool{region: r.Name, dial: dial, near: near, changed: make(chan struct{})}
	p.backends.Store(new([]*backend))
	p.set(r.Nodes)
	return p
}

// pick returns a node that is ready and was not tried; nil: none. Machines take turns, call by call. The nodes of one machine
// share its processors, so one of them gets all calls for a time of long, and then the next one does: that saves waking the others. With
// 0 each call goes to the next node.
func (p *pool) pick(tried []*backend, long time.Duration) *backend {
	backends := p.nodes()
	free := func(b *backend) bool { return b.ready.Load() && !slices.Contains(tried, b) }
	turn := int(p.turn.Add(1) % uint64(len(backends)))
	for i := range backends {
		next := backends[(turn+i)%len(backends)]
		if !free(next) {
			continue
		}
		if long > 0 {
			turn := int(time.Now().UnixNano() / int64(long) % int64(len(backends)))
			for i := range backends {
				if b := backends[(turn+i)%len(backends)]; b.host == next.host && free(b) {
					return b
				}
			}
		}
		return next
	}
	return nil
}

// nodes are the nodes of the Region now.
func (p *pool) nodes() []*backend { return *p.backends.Load() }

// set replaces the nodes and returns those that are gone. One that stays keeps its state.
func (p *pool) set(nodes []layout.Node) (gone []*backend) {
	gone = slices.Clone(p.nodes())
	var next []*backend
	for _, n := range nodes {
		host, _, _ := net.SplitHostPort(n.KMS)
		b := &backend{name: n.Name, node: n, host: host, conns: forward.NewConnPool(func(ctx context.Context, many bool) (net.Conn, error) { return p.dial(ctx, n, many) })}
		if i := slices.IndexFunc(gone, func(was *backend) bool { return was.node == n }); i >= 0 {
			b = gone[i]
			gone = slices.Delete(gone, i, i+1)
		} else {
			b.conns.Near = func() *httpserver.Server { return p.near.To(n.Name) }
		}
		next = append(next, b)
	}
	p.backends.Store(&next)
	return gone
}

// watch returns a channel that is closed when another node becomes ready. Watch first, then pick.
func (p *pool) watch() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.changed
}

func (p *pool) setReady(b *backend, ready bool) {
	if was := b.ready.Swap(ready); ready && !was {
		p.mu.Lock()
		defer p.mu.Unlock()
		close(p.changed)
		p.changed = make(chan struct{})
	}
}

// Watch asks all nodes again and again whether they are ready, and follows what the cluster's folder says, until ctx ends.
// Run does it by itself.
func (d *Door) Watch(ctx context.Context) {
	var asking sync.WaitGroup
	defer asking.Wait()
	defer d.recorder.obey(order{})
	look := time.NewTicker(d.tempo.look)
	defer look.Stop()
	for file := d.file; ; {
		d.mixed.Store(file.Consistency != "")
		for _, r := range file.Regions {
			p := d.regions[r.Name]
			if p == nil { // Regions come while the front door is down
				continue
			}
			for _, b := range p.set(r.Nodes) {
				d.log.Info("node went", "node", b.name)
				b.forget()
			}
			for _, b := range p.nodes() {
				if b.forget == nil {
					var watched context.Context
					watched, b.forget = context.WithCancel(ctx)
					asking.Go(func() { d.watchNode(watched, p, b) })
				}
			}
		}
		if d.dir != "" {
			if o, err := loadOrder(d.dir); err == nil {
				d.recorder.obey(o)
			} else {
				d.log.Warn("what is to be recorded cannot be read", "err", err)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		if d.dir != "" {
			if now, err := layout.ReadCluster(d.dir); err == nil { // commands that change the file report what is wrong with it
				file = now
			}
		}
	}
}

// firstPoll is how soon a node is asked again that has just come or gone.
const firstPoll = 5 * time.Millisecond

// watchNode asks one node again and again whether it is ready.
func (d *Door) watchNode(ctx context.Context, p *pool, b *backend) {
	defer b.conns.Close()
	gauge := d.counts.ready.WithLabelValues(b.name)
	defer d.counts.ready.DeleteLabelValues(b.name)
	for wait := firstPoll; ; wait = min(2*wait, d.tempo.poll) {
		ready := d.isReady(ctx, b)
		if ctx.Err() != nil {
			return
		}
		if ready != b.ready.Load() {
			wait = firstPoll // what has just changed may change again
			d.log.Info("node changed", "node", b.name, "ready", ready)
		}
		p.setReady(b, ready)
		gauge.Set(map[bool]float64{true: 1}[ready])
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
	}
}

func (d *Door) isReady(ctx context.Context, b *backend) bool {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+b.node.KMS+"/_meridian/ready", nil)
	if err != nil {
		return false
	}
	a := &forward.Answer{Header: http.Header{}}
	_, err = b.conns.Exchange(ctx, d.tempo.answer, r, nil, nil, a)
	return err == nil && a.Status == http.StatusOK
}
