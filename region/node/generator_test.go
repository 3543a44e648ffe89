package node

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
)

// Requests for RSA keys beyond the queue limit are throttled immediately, and other key specs do
// not wait for the queue.
func TestRSAQueueIsBounded(t *testing.T) {
	g := newGenerator(builtin.Set(), rand.Reader)
	defer g.Close()
	ctx, cancel := context.WithCancel(t.Context())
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
