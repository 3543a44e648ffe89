// Package bustest is a conformance test suite for implementations of replication.Bus. It covers
// both a healthy network and a one-way partition.
//
//	bustest.Run(t, func(t *testing.T, a, b string) bustest.Fixture { … })
package bustest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/trace/noop"

	"github.com/meridian-kms/meridian/internal/trace"
	"github.com/meridian-kms/meridian/replication"
)

// Fixture holds two Regions' endpoints of a lossless bus under test.
type Fixture struct {
	A, B replication.Bus
	// Partition blocks or unblocks requests from A to B. If it is nil, the partition test is skipped.
	Partition func(blocked bool)
}

// Names of the two Regions in a Fixture.
const (
	a = "us-east-1"
	b = "eu-west-1"
)

// timeout limits operations that are expected to succeed. A conforming bus never reaches it.
const timeout = 10 * time.Second

// Run runs the conformance suite. Each subtest calls fixture inside its own testing/synctest
// bubble; fixture should register its cleanup with t.
func Run(t *testing.T, fixture func(t *testing.T, a, b string) Fixture) {
	for _, c := range []struct {
		name string
		run  func(t *testing.T, f Fixture)
	}{
		{"RoundTrip", testRoundTrip},
		{"ConcurrentRequests", testConcurrentRequests},
		{"MaxEnvelope", testMaxEnvelope},
		{"OversizedEnvelope", testOversizedEnvelope},
		{"Bidirectional", testBidirectional},
		{"NoHandler", testNoHandler},
		{"UnknownRegion", testUnknownRegion},
		{"NoResponse", testNoResponse},
		{"Cancellation", testCancellation},
		{"StopWaitsForHandlers", testStopWaitsForHandlers},
		{"StopEndsServing", testStopEndsServing},
		{"ServeAfterStop", testServeAfterStop},
		{"PartitionAndHeal", testPartitionAndHeal},
		{"TracePropagation", testTracePropagation},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { c.run(t, fixture(t, a, b)) })
		})
	}
}

// Serve serves requests on bus with h until the test ends or stop is called.
func Serve(t *testing.T, bus replication.Bus, h replication.Handler) (stop func()) {
	t.Helper()
	stop, err := bus.Serve(h)
	if err != nil {
		t.Fatalf("serve: %v", err)
	}
	t.Cleanup(stop)
	return stop
}

func request(bus replication.Bus, dst string, kind replication.Kind, envelope []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return bus.Request(ctx, dst, kind, envelope)
}

// echo is a handler that responds with the request's source, kind and envelope.
func echo(_ context.Context, src string, kind replication.Kind, envelope []byte) []byte {
	return fmt.Appendf(nil, "%s %s %s", src, kind, envelope)
}

func want(t *testing.T, got []byte, err error, text string) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != text {
		t.Fatalf("got response %.80q, want %.80q", got, text)
	}
}

func wantError(t *testing.T, err error, either ...error) {
	t.Helper()
	for _, e := range either {
		if errors.Is(err, e) {
			return
		}
	}
	t.Fatalf("got error %v, want one of %v", err, either)
}

// testTracePropagation checks that the handler sees the trace context of a traced request, and none
// for an untraced one.
func testTracePropagation(t *testing.T, f Fixture) {
	Serve(t, f.B, func(ctx context.Context, _ string, _ replication.Kind, _ []byte) []byte {
		return []byte("in " + trace.Incoming(ctx))
	})
	const parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	traced, _ := trace.New(noop.NewTracerProvider()).Continue(ctx, "tell", parent)
	got, err := f.A.Request(traced, b, replication.KindRecord, []byte("hello"))
	want(t, got, err, "in "+parent)
	got, err = f.A.Request(ctx, b, replication.KindRecord, []byte("hello"))
	want(t, got, err, "in ")
}

func testRoundTrip(t *testing.T, f Fixture) {
	Serve(t, f.B, echo)
	for _, kind := range replication.Kinds {
		got, err := request(f.A, b, kind, []byte("hello"))
		want(t, got, err, a+" "+string(kind)+" hello")
	}
}

func testConcurrentRequests(t *testing.T, f Fixture) {
	Serve(t, f.B, echo)
	var wg sync.WaitGroup
	for i := range 100 {
		wg.Go(func() {
			text := fmt.Sprint("message ", i)
			got, err := request(f.A, b, replication.KindStatus, []byte(text))
			if err != nil || string(got) != a+" st "+text {
				t.Errorf("message %d: %q, %v", i, got, err)
			}
		})
	}
	wg.Wait()
}

func testMaxEnvelope(t *testing.T, f Fixture) {
	envelope := bytes.Repeat([]byte{0xa5}, replication.MaxEnvelope)
	Serve(t, f.B, func(_ context.Context, _ string, _ replication.Kind, e []byte) []byte { return e })
	got, err := request(f.A, b, replication.KindRecord, envelope)
	want(t, got, err, string(envelope))
}

func testOversizedEnvelope(t *testing.T, f Fixture) {
	Serve(t, f.B, echo)
	if _, err := request(f.A, b, replication.KindRecord, make([]byte, replication.MaxEnvelope+1)); err == nil {
		t.Fatal("an oversized envelope was accepted")
	}
}

func testBidirectional(t *testing.T, f Fixture) {
	Serve(t, f.A, echo)
	Serve(t, f.B, func(ctx context.Context, src string, kind replication.Kind, e []byte) []byte {
		got, err := f.B.Request(ctx, src, kind, e) // send a request back from inside the handler
		if err != nil {
			return []byte(err.Error())
		}
		return got
	})
	got, err := request(f.A, b, replication.KindDigest, []byte("x"))
	want(t, got, err, b+" dig x")
}

func testNoHandler(t *testing.T, f Fixture) {
	_, err := request(f.A, b, replication.KindRecord, nil)
	wantError(t, err, replication.ErrUnreachable)
}

func testUnknownRegion(t *testing.T, f Fixture) {
	_, err := request(f.A, "mars-north-1", replication.KindRecord, nil)
	wantError(t, err, replication.ErrUnreachable)
}

func testNoResponse(t *testing.T, f Fixture) {
	Serve(t, f.B, func(context.Context, string, replication.Kind, []byte) []byte { return nil })
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	_, err := f.A.Request(ctx, b, replication.KindRecord, nil)
	wantError(t, err, replication.ErrNoResponse)
}

func testCancellation(t *testing.T, f Fixture) {
	arrived, release := make(chan struct{}), make(chan struct{})
	Serve(t, f.B, func(context.Context, string, replication.Kind, []byte) []byte {
		close(arrived)
		<-release
		return []byte("late")
	})
	defer close(release)
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		<-arrived
		cancel()
	}()
	_, err := f.A.Request(ctx, b, replication.KindRecord, nil)
	wantError(t, err, context.Canceled, replication.ErrNoResponse)
}

func testStopWaitsForHandlers(t *testing.T, f Fixture) {
	arrived, ended := make(chan struct{}), make(chan struct{})
	stop := Serve(t, f.B, func(ctx context.Context, _ string, _ replication.Kind, _ []byte) []byte {
		close(arrived)
		<-ctx.Done() // stop must cancel handlers before waiting for them
		close(ended)
		return []byte("done")
	})
	requested := make(chan struct{})
	go func() {
		defer close(requested)
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, _ = f.A.Request(ctx, b, replication.KindRecord, nil)
	}()
	<-arrived
	stop()
	select {
	case <-ended:
	default:
		t.Error("stop returned while a handler ran")
	}
	<-requested
}

func testStopEndsServing(t *testing.T, f Fixture) {
	stop := Serve(t, f.B, echo)
	got, err := request(f.A, b, replication.KindStatus, nil)
	want(t, got, err, a+" st ")
	stop()
	stop() // stop must be idempotent
	_, err = request(f.A, b, replication.KindStatus, nil)
	wantError(t, err, replication.ErrUnreachable)
}

func testServeAfterStop(t *testing.T, f Fixture) {
	Serve(t, f.B, echo)()
	Serve(t, f.B, func(context.Context, string, replication.Kind, []byte) []byte { return []byte("second") })
	got, err := request(f.A, b, replication.KindStatus, nil)
	want(t, got, err, "second")
}

func testPartitionAndHeal(t *testing.T, f Fixture) {
	if f.Partition == nil {
		t.Skip("this bus does not support partitions")
	}
	Serve(t, f.A, echo)
	Serve(t, f.B, echo)
	f.Partition(true)
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	_, err := f.A.Request(ctx, b, replication.KindStatus, nil)
	wantError(t, err, replication.ErrUnreachable, replication.ErrNoResponse)
	got, err := request(f.B, a, replication.KindStatus, []byte("the other way"))
	want(t, got, err, b+" st the other way")
	f.Partition(false)
	got, err = eventually(func() ([]byte, error) { return request(f.A, b, replication.KindStatus, []byte("again")) })
	want(t, got, err, a+" st again")
}

// eventually retries attempt until it succeeds or times out, since a bus may need time to reconnect
// after a partition heals.
func eventually(attempt func() ([]byte, error)) (got []byte, err error) {
	deadline := time.Now().Add(timeout)
	for time.Now().Before(deadline) {
		got, err = attempt()
		if err == nil {
			return got, nil
		}
		<-time.After(20 * time.Millisecond)
	}
	return got, err
}
