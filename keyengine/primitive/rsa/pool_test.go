package rsa_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/rsa"
)

// fakeProvider is a provider whose Generate blocks until the test supplies a key or an error.
type fakeProvider struct {
	spec  string
	keys  chan primitive.Material
	fails chan error
}

func newFakeProvider(spec string) fakeProvider {
	return fakeProvider{spec, make(chan primitive.Material), make(chan error)}
}

func (f fakeProvider) Spec() string { return f.spec }
func (f fakeProvider) Generate(io.Reader) (primitive.Material, error) {
	select {
	case m := <-f.keys:
		return m, nil
	case err := <-f.fails:
		return primitive.Material{}, err
	}
}

func (f fakeProvider) Import([]byte) (primitive.Material, error) { panic("unexpected call to Import") }

// failPending fails a Generate call in progress and reports whether there was one.
func (f fakeProvider) failPending() bool {
	synctest.Wait()
	select {
	case f.fails <- errors.New("injected failure"):
		return true
	default:
		return false
	}
}

func (f fakeProvider) finish(name string) primitive.Material {
	m := primitive.NewMaterial([]byte(name))
	f.keys <- m
	return m
}

// outcome is the result of one Pool.Generate call.
type outcome struct {
	material primitive.Material
	err      error
}

func request(ctx context.Context, p *rsa.Pool, spec string) chan outcome {
	return requestAs(ctx, p, "", spec)
}

func requestAs(ctx context.Context, p *rsa.Pool, owner, spec string) chan outcome {
	c := make(chan outcome, 1)
	go func() {
		m, err := p.Generate(ctx, owner, spec)
		c <- outcome{m, err}
	}()
	synctest.Wait()
	return c
}

func (o outcome) expect(t *testing.T, name string) {
	t.Helper()
	if o.err != nil || string(o.material.Bytes()) != name {
		t.Errorf("got %q, %v, want %q", o.material.Bytes(), o.err, name)
	}
}

func TestPoolServesInOrderAndKeepsSpares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newFakeProvider("A"), newFakeProvider("B")
		p := rsa.NewPool(rsa.Config{Providers: []primitive.Provider{a, b}, Spares: 2, MaxWaiting: 3})
		if a.failPending() || b.failPending() {
			t.Error("pool generates keys before any request")
		}
		first, second, third := request(t.Context(), p, "A"), request(t.Context(), p, "B"), request(t.Context(), p, "A")
		if _, err := p.Generate(t.Context(), "", "A"); err != rsa.ErrBusy {
			t.Errorf("fourth request: got %v, want ErrBusy", err)
		}
		a.finish("a1")
		(<-first).expect(t, "a1")
		b.finish("b1")
		(<-second).expect(t, "b1")
		a.finish("a2")
		(<-third).expect(t, "a2")
		spares := []primitive.Material{a.finish("a3"), a.finish("a4"), b.finish("b2"), b.finish("b3")}
		if a.failPending() || b.failPending() {
			t.Error("pool generates more spares than Config.Ready")
		}
		(<-request(t.Context(), p, "A")).expect(t, "a3") // served from the spares without blocking
		last := a.finish("a5")
		p.Close()
		for _, m := range append(spares[1:], last) {
			if m.Bytes() != nil {
				t.Errorf("%q outlives the pool", m.Bytes())
			}
		}
		if spares[0].Bytes() == nil {
			t.Error("Close destroyed a key that a caller owns")
		}
		if _, err := p.Generate(t.Context(), "", "A"); err != rsa.ErrClosed {
			t.Error(err)
		}
		p.Close() // Close is idempotent
	})
}

// An account that fills the queue must neither lock out another account nor delay it by more than
// one key.
func TestAttackManyRSAKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		long, short := newFakeProvider("RSA_4096"), newFakeProvider("RSA_2048")
		p := rsa.NewPool(rsa.Config{Providers: []primitive.Provider{long, short}, MaxWaiting: 16})
		var greedy []chan outcome
		for range 17 {
			greedy = append(greedy, requestAs(t.Context(), p, "greedy", "RSA_4096"))
		}
		other, again := requestAs(t.Context(), p, "other", "RSA_2048"), requestAs(t.Context(), p, "other", "RSA_2048")
		for _, i := range []int{16, 15, 14} { // the greedy account's newest requests are dropped
			if got := <-greedy[i]; got.err != rsa.ErrBusy {
				t.Errorf("call %d: %v", i, got.err)
			}
		}
		long.finish("first")
		(<-greedy[0]).expect(t, "first")
		short.finish("other's")
		(<-other).expect(t, "other's")
		long.finish("second")
		(<-greedy[1]).expect(t, "second")
		short.finish("other's second")
		(<-again).expect(t, "other's second")
		go p.Close()
		for _, call := range greedy[2:14] {
			if got := <-call; got.err != rsa.ErrClosed {
				t.Error(got.err)
			}
		}
		if synctest.Wait(); !long.failPending() { // unblock the generation in progress, so that Close returns
			t.Error("no key generation in progress")
		}
	})
}

func TestPoolFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFakeProvider("A")
		p := rsa.NewPool(rsa.Config{Providers: []primitive.Provider{a}, Spares: 1, MaxWaiting: 1})
		call := request(t.Context(), p, "A")
		want := errors.New("no randomness")
		a.fails <- want
		if got := <-call; got.err != want {
			t.Error(got.err)
		}
		if !a.failPending() { // also fails the refill
			t.Error("pool did not try to refill")
		}
		if a.failPending() {
			t.Error("pool retried a failed refill without a new request")
		}
		call = request(t.Context(), p, "A")
		a.finish("a1")
		(<-call).expect(t, "a1")
		a.finish("a2")
		p.Close()
	})
}

func TestPoolCanceledRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFakeProvider("A")
		p := rsa.NewPool(rsa.Config{Providers: []primitive.Provider{a}, Spares: 1, MaxWaiting: 2})
		ctx, cancel := context.WithCancel(t.Context())
		leaves, stays := request(ctx, p, "A"), request(t.Context(), p, "A")
		cancel()
		if got := <-leaves; got.err != context.Canceled {
			t.Error(got.err)
		}
		a.finish("a1")
		(<-stays).expect(t, "a1")
		a.finish("a2")
		p.Close()
	})
}

func TestPoolClosesWhileCallsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFakeProvider("A")
		p := rsa.NewPool(rsa.Config{Providers: []primitive.Provider{a}, Spares: 1, MaxWaiting: 1})
		call := request(t.Context(), p, "A")
		closed := make(chan struct{})
		go func() { p.Close(); close(closed) }()
		if got := <-call; got.err != rsa.ErrClosed {
			t.Error(got.err)
		}
		late := a.finish("a1") // Close waits for the generation in progress
		<-closed
		if late.Bytes() != nil {
			t.Error("unclaimed key was not destroyed")
		}
	})
}

func TestPoolOfRealKeys(t *testing.T) {
	p := rsa.NewPool(rsa.Config{MaxWaiting: 1})
	defer p.Close()
	m, err := p.Generate(t.Context(), "", "RSA_2048")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := (rsa.Provider{Bits: 2048}).Signer(m); err != nil {
		t.Error(err)
	}
	if _, err := p.Generate(t.Context(), "", "HMAC_256"); !errors.Is(err, primitive.ErrSpec) {
		t.Error(err)
	}
	if p.Has("HMAC_256") || !p.Has("RSA_4096") {
		t.Error("pool has the wrong key specs")
	}
}

// A request must not wait for a refill of another spec, and a retry must get the key generated for
// the canceled attempt.
func TestPoolServesRequestsBeforeRefills(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		long, short := newFakeProvider("RSA_4096"), newFakeProvider("RSA_2048")
		p := rsa.NewPool(rsa.Config{Providers: []primitive.Provider{long, short}, Spares: 1, MaxWaiting: 2})
		first := request(t.Context(), p, "RSA_4096")
		long.finish("first")
		(<-first).expect(t, "first")
		synctest.Wait() // the pool is now refilling RSA_4096
		ctx, cancel := context.WithCancel(t.Context())
		canceled := request(ctx, p, "RSA_2048")
		cancel()
		if got := <-canceled; got.err != context.Canceled {
			t.Error(got.err)
		}
		short.finish("key of the canceled request")
		synctest.Wait()
		(<-request(t.Context(), p, "RSA_2048")).expect(t, "key of the canceled request")
		long.finish("ready")
		short.finish("ready, too")
		p.Close()
	})
}
