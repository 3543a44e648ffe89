package node

import (
	"context"
	"crypto/rand"
	"errors"
	"io"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/keyengine/primitive/rsa"
)

// Limits of the RSA key pool. Generating a 4096-bit key takes seconds of CPU time, which the node
// needs for other requests.
const (
	rsaPoolSize   = 2
	rsaMaxWaiters = 16
)

// generator generates key material. RSA keys come from a pool that is refilled serially in the
// background; all other material is generated inline.
type generator struct {
	pool   *rsa.Pool
	set    primitive.Set
	random io.Reader
}

// newGenerator returns a generator. The caller must Close it to stop the RSA pool.
func newGenerator(set primitive.Set, random io.Reader) *generator {
	return &generator{
		pool: rsa.NewPool(rsa.Config{Rand: random, Spares: rsaPoolSize, MaxWaiting: rsaMaxWaiters}),
		set:  set, random: random,
	}
}

// ShareKeyPool makes the nodes that start on m, or on a copy of it, take RSA keys from one pool.
// Stopping a node then neither waits for a key that is being generated nor discards the spare keys.
// Call release after the last node has stopped.
func (m *Machine) ShareKeyPool() (release func()) {
	keys := newGenerator(builtin.Set(), rand.Reader)
	m.Generator = keys
	return keys.Close
}

// Generate creates key material for a key spec. It implements region.Generator.
func (g *generator) Generate(ctx context.Context, account, spec string) (primitive.Material, error) {
	if !g.pool.Has(spec) {
		return g.set.Generate(spec, g.random)
	}
	m, err := g.pool.Generate(ctx, account, spec)
	if errors.Is(err, rsa.ErrBusy) {
		return m, kmsapi.Errorf(kmsapi.ThrottlingException,
			"Too many requests are waiting for RSA key generation. Reduce the frequency of your calls.")
	}
	return m, err
}

// Close stops the RSA pool.
func (g *generator) Close() { g.pool.Close() }
