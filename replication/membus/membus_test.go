package membus_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/bustest"
	"github.com/meridian-kms/meridian/replication/membus"
)

func TestConformance(t *testing.T) {
	bustest.Run(t, func(t *testing.T, a, b string) bustest.Fixture {
		network := membus.New(membus.Options{Seed: 1, Delay: time.Millisecond})
		t.Cleanup(network.Close)
		return bustest.Fixture{A: network.Join(a), B: network.Join(b), Partition: func(blocked bool) { network.Partition(a, b, blocked) }}
	})
}

// echo serves b with an echo handler. The returned function drains the requests received so far, in
// arrival order.
func echo(t *testing.T, b *membus.Bus) func() []string {
	t.Helper()
	arrived := make(chan string, 1000)
	bustest.Serve(t, b, func(_ context.Context, _ string, _ replication.Kind, e []byte) []byte {
		arrived <- string(e)
		return e
	})
	return func() (got []string) {
		for len(arrived) > 0 {
			got = append(got, <-arrived)
		}
		return got
	}
}

// send sends concurrent requests and returns how many got a response and how many timed out.
func send(t *testing.T, b *membus.Bus, messages int) (responses, timedOut int) {
	t.Helper()
	errs := make(chan error, messages)
	for i := range messages {
		go func() {
			_, err := b.Request(context.Background(), "b", replication.KindRecord, fmt.Appendf(nil, "%03d", i))
			errs <- err
		}()
		synctest.Wait()
	}
	for range messages {
		switch err := <-errs; {
		case err == nil:
			responses++
		case errors.Is(err, replication.ErrNoResponse):
			timedOut++
		default:
			t.Fatal(err)
		}
	}
	return responses, timedOut
}

func TestLosesRepeatsAndReorders(t *testing.T) {
	run := func(seed uint64) (arrived []string, responses int) {
		synctest.Test(t, func(t *testing.T) {
			network := membus.New(membus.Options{Seed: seed, Loss: 0.3, Duplicate: 0.3, Delay: 100 * time.Millisecond})
			defer network.Close()
			got := echo(t, network.Join("b"))
			const messages = 200
			ok, timedOut := send(t, network.Join("a"), messages)
			if ok == 0 || timedOut == 0 || ok+timedOut != messages {
				t.Fatalf("%d responses and %d timeouts for %d requests", ok, timedOut, messages)
			}
			time.Sleep(time.Second) // virtual time, for the last duplicates to arrive
			arrived, responses = got(), ok
		})
		return arrived, responses
	}
	arrived, responses := run(7)
	if slices.IsSorted(arrived) {
		t.Error("nothing was reordered")
	}
	if distinct := len(slices.Compact(slices.Sorted(slices.Values(arrived)))); distinct == len(arrived) || distinct < responses {
		t.Errorf("%d arrived, %d of them distinct, %d answered", len(arrived), distinct, responses)
	}
	if _, other := run(8); other == responses {
		if _, third := run(9); third == responses {
			t.Error("three different seeds gave the same result")
		}
	}
}

func TestWipeDropsMessagesInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := membus.New(membus.Options{Seed: 1, Delay: time.Second})
		defer network.Close()
		got := echo(t, network.Join("b"))
		done := make(chan error)
		go func() {
			_, err := network.Join("a").Request(context.Background(), "b", replication.KindStatus, []byte("x"))
			done <- err
		}()
		synctest.Wait()
		network.Wipe()
		if err := <-done; !errors.Is(err, replication.ErrNoResponse) {
			t.Errorf("error %v", err)
		}
		if a := got(); len(a) > 0 {
			t.Errorf("arrived: %q", a)
		}
		if ok, _ := send(t, network.Join("a"), 1); ok != 1 {
			t.Error("nothing passes after the wipe")
		}
	})
}

func TestPartitionIsOneWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := membus.New(membus.Options{Seed: 1})
		defer network.Close()
		a, b := network.Join("a"), network.Join("b")
		echo(t, a)
		echo(t, b)
		network.Partition("a", "b", true)
		if _, timedOut := send(t, a, 1); timedOut != 1 {
			t.Error("a request crossed the partition")
		}
		if _, err := b.Request(context.Background(), "a", replication.KindProbe, []byte("x")); err != nil {
			t.Errorf("the other way: %v", err)
		}
	})
}
