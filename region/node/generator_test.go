package node

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/keyengine/primitive/rsa"
)

// Requests for RSA keys beyond the queue limit are throttled immediately, and other key specs do
// not wait for the queue.
func TestRSAQueueIsBounded(t *testing.T) {
	g := newGenerator(builtin.Set(), rand.Reader)
	ctx, cancel := context.WithCancel(t.Context())
	g.pool.Close()
	g.pool = rsa.NewPool(rsa.Config{
		Providers:  []primitive.Provider{stalledProvider{until: ctx.Done()}},
		MaxWaiting: rsaMaxWaiters,
	})
	defer g.Close()
	defer cancel()
	const calls = rsaMaxWaiters + 8
	results := make(chan error, calls)
	for range calls {
		go func() {
			_, err := g.Generate(ctx, "000000000000", "RSA_4096")
			results <- err
		}()
	}
	throttled := 0
	for range calls - rsaMaxWaiters - 1 { // one request may be in progress outside the queue
		var f *kmsapi.Error
		if err := <-results; errors.As(err, &f) && f.Code == kmsapi.ThrottlingException {
			throttled++
		} else if err != nil {
			t.Error(err)
		}
	}
	if throttled == 0 {
		t.Error("no request was throttled")
	}
	m, err := g.Generate(ctx, "000000000000", keyspec.SymmetricDefault)
	if err != nil || m.Len() == 0 {
		t.Errorf("generate a symmetric key: %v", err)
	}
	cancel()
	for range rsaMaxWaiters + 1 {
		<-results
	}
}

// stalledProvider stands in for RSA key generation, which takes seconds of CPU time.
type stalledProvider struct {
	primitive.Provider
	until <-chan struct{}
}

func (stalledProvider) Spec() string { return "RSA_4096" }

func (p stalledProvider) Generate(io.Reader) (primitive.Material, error) {
	<-p.until
	return primitive.Material{}, context.Canceled
}
