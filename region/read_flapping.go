package region

import (
	"context"
	"hash/fnv"
	"math/rand/v2"
	"sync"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/httpserver"
)

// nodePicker chooses a random node for each read at the Flapping consistency level, which simulates
// inconsistent reads. The choices are deterministic for a given seed and receiving node.
type nodePicker struct {
	mu   sync.Mutex
	seed uint64
	rand *rand.Rand
}

// pick returns a pseudorandom number in [0, n).
func (p *nodePicker) pick(seed uint64, node string, n int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.rand == nil || p.seed != seed {
		h := fnv.New64a()
		h.Write([]byte(node)) // hash.Hash.Write never fails
		p.seed, p.rand = seed, rand.New(rand.NewPCG(seed, h.Sum64()))
	}
	return p.rand.IntN(n)
}

// serveOnRandomNode forwards a read to a random node, so that successive reads can go back in time.
// done is false if this node was picked or the other node did not respond.
func (r *Region) serveOnRandomNode(
	ctx context.Context, seed uint64, call *kmsapi.Call,
) (out any, err error, done bool) {
	others := r.neighbours.Load().Others
	i := r.picker.pick(seed, r.Node, len(others)+1)
	if i == len(others) {
		return nil, nil, false
	}
	httpserver.ReleaseSlot(ctx)
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	return r.forwardTo(ctx, others[i], call)
}
