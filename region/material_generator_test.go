package region

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// blockingProvider is a key material provider whose Generate blocks until release is closed.
type blockingProvider struct {
	spec    string
	running *atomic.Int32
	release chan struct{}
}

func (b blockingProvider) Spec() string { return b.spec }

func (b blockingProvider) Generate(io.Reader) (primitive.Material, error) {
	b.running.Add(1)
	defer b.running.Add(-1)
	<-b.release
	return primitive.NewMaterial([]byte(b.spec)), nil
}

func (b blockingProvider) Import([]byte) (primitive.Material, error) {
	return primitive.Material{}, primitive.ErrMaterial
}

func TestGeneratorLimitsRSAConcurrency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rsa := blockingProvider{"RSA_2048", new(atomic.Int32), make(chan struct{})}
		aes := blockingProvider{"SYMMETRIC_DEFAULT", new(atomic.Int32), make(chan struct{})}
		close(aes.release)
		b := newBoundedGenerator(primitive.NewSet(rsa, aes), nil)
		b.slots = make(chan struct{}, 2)
		generated := make(chan error, 5)
		for range 5 {
			go func() {
				_, err := b.Generate(t.Context(), "", "RSA_2048")
				generated <- err
			}()
		}
		synctest.Wait()
		if n := rsa.running.Load(); n != 2 {
			t.Errorf("%d concurrent RSA generations, want 2", n)
		}
		if m, err := b.Generate(t.Context(), "", "SYMMETRIC_DEFAULT"); err != nil || m.Len() == 0 {
			t.Errorf("symmetric key generation failed while RSA slots were full: %v", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := b.Generate(ctx, "", "RSA_2048"); !errors.Is(err, context.Canceled) {
			t.Errorf("canceled Generate returned %v, want context.Canceled", err)
		}
		close(rsa.release)
		for range 5 {
			if err := <-generated; err != nil {
				t.Error(err)
			}
		}
	})
}
