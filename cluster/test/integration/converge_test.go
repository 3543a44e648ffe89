package integration_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

const east, west, south = "us-east-1", "eu-west-1", "ap-southeast-2"

// server is the server of `meridian serve` in virtual time, where only pauses and injected latency
// take time.
type server struct {
	*bubbletest.Cluster
	t *testing.T
}

func withServer(t *testing.T, test func(*testing.T, server)) {
	synctest.Test(t, func(t *testing.T) { test(t, server{bubbletest.Serve(t, bubbletest.Options{}), t}) })
}

func (s server) must(_ any, err error) {
	s.t.Helper()
	kmstest.OK(s.t, err)
}

func (s server) converge() {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	s.must(s.Client().AwaitConverged(ctx))
}

func (s server) replicate(key, region string) {
	s.t.Helper()
	s.must(s.KMS(east).ReplicateKey(s.t.Context(), &kms.ReplicateKeyInput{KeyId: &key, ReplicaRegion: &region}))
}

func (s server) move(key string) {
	s.t.Helper()
	s.must(s.KMS(east).UpdatePrimaryRegion(s.t.Context(), &kms.UpdatePrimaryRegionInput{KeyId: &key, PrimaryRegion: new(west)}))
}

// wantReady checks with one request per Region that the key is enabled and has the given primary.
func (s server) wantReady(key, primary string, regions ...string) {
	s.t.Helper()
	for _, region := range regions {
		m, err := s.KMS(region).Describe(key)
		kmstest.OK(s.t, err)
		if got := *m.MultiRegionConfiguration.PrimaryKey.Region; m.KeyState != types.KeyStateEnabled || got != primary {
			s.t.Errorf("the key is %s in %s with the primary %s, want Enabled with %s", m.KeyState, region, got, primary)
		}
	}
}

func (s server) within(limit time.Duration, what string, f func()) {
	s.t.Helper()
	began := time.Now()
	f()
	if took := time.Since(began); took > limit {
		s.t.Errorf("%s took %v of virtual time, want at most %v", what, took, limit)
	}
}

// keepWriting calls write at the given interval until stop is called.
func keepWriting(interval time.Duration, write func()) (stop func()) {
	done := make(chan struct{})
	var writer sync.WaitGroup
	writer.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(interval):
				write()
			}
		}
	})
	return func() {
		close(done)
		writer.Wait()
	}
}

func TestWaitsDoNotPause(t *testing.T) {
	withServer(t, func(t *testing.T, s server) {
		const limit = 5 * time.Millisecond
		ctx, key := t.Context(), s.KMS(east).Make(true)
		s.within(0, "a wait at rest", s.converge)
		s.within(limit, "the first replica", func() {
			s.replicate(key, west)
			s.converge()
		})
		s.wantReady(key, east, east, west)

		kmstest.OK(t, s.AddFaults(ctx, fault.Rule{Kind: fault.Partition, A: east, B: west}))
		s.must(s.KMS(east).EnableKeyRotation(ctx, &kms.EnableKeyRotationInput{KeyId: &key}))
		time.Sleep(100 * time.Millisecond)
		s.within(limit, "healing", func() {
			kmstest.OK(t, s.Heal(ctx, "", ""))
			s.converge()
		})
		s.within(limit, "moving the primary", func() {
			s.move(key)
			s.must(s.Client().AwaitKeyConverged(ctx, client.KeyName{ID: key}))
		})
		s.wantReady(key, west, east, west)
		s.within(limit, "advancing the clock", func() {
			kmstest.OK(t, s.AdvanceClock(ctx, time.Hour, func(view.DueEvent) error { return nil }))
		})

		kmstest.OK(t, s.Kill(ctx, east+"/1"))
		time.Sleep(333 * time.Millisecond)
		// The first write may wait 10 ms for the new leader's next attempt to get its own read lease.
		s.within(4*limit, "ending an outage", func() {
			kmstest.OK(t, s.Start(ctx, east+"/1"))
			s.KMS(east).Make(false)
		})
		// The node takes up to three batch delays (15 ms) to flush the last write's audit records. If the gateway
		// sees it stop, the next probes come after 5, 15 and 35 ms, and Reset's polling notices about 2 ms later.
		// The limit is above that, but below the 50 ms of a node's retry when it has no leader.
		s.within(45*time.Millisecond, "a reset", func() {
			kmstest.OK(t, s.Reset(ctx, layout.Fixed{}))
			s.KMS(east).Make(false)
		})
	})
}

func TestRegionWithoutReportIsPending(t *testing.T) {
	withServer(t, func(t *testing.T, s server) {
		key := s.KMS(east).Make(true)
		s.KMS(east).Replicate(key, s.KMS(west))
		kmstest.OK(t, s.Kill(t.Context(), east+"/1"))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := s.Client().AwaitKeyConverged(ctx, client.KeyName{ID: key}); err == nil || !strings.Contains(err.Error(), east) {
			t.Errorf("AwaitKeyConverged returned %v, want an error that names %s", err, east)
		}
		if _, err := s.Client().AwaitConverged(ctx); err == nil || !strings.Contains(err.Error(), east+" has no reachable leader") {
			t.Errorf("AwaitConverged returned %v, want an error that names %s", err, east)
		}
	})
}

// TestStatusLostInRestart checks that a wait covers a status report that the previous leader of the
// replica's Region did not send. Unlike other updates, it is not recorded in the Region's state.
func TestStatusLostInRestart(t *testing.T) {
	withServer(t, func(t *testing.T, s server) {
		ctx, key := t.Context(), s.KMS(east).Make(true)
		s.replicate(key, west)
		s.converge()
		kmstest.OK(t, s.PauseSync(ctx, west, true))
		s.must(s.KMS(west).DisableKey(ctx, &kms.DisableKeyInput{KeyId: &key}))
		kmstest.OK(t, s.Kill(ctx, east+"/1", west+"/1"))
		kmstest.OK(t, s.Start(ctx, east+"/1", west+"/1"))
		kmstest.OK(t, s.PauseSync(ctx, west, false))
		s.converge()
		lags, _, err := s.Client().KeyLags(ctx, &client.KeyName{ID: key})
		if err != nil || len(lags.Behind()) > 0 {
			t.Errorf("after convergence: %v\n%s", err, lags.Text(0))
		}
	})
}

// TestPendingKeyLagsMatchAllKeys compares the lags of the keys that the leaders report with those of all keys.
func TestPendingKeyLagsMatchAllKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		options := operate.Options{Regions: []string{east, west}, Nodes: 1}
		s := server{bubbletest.New(t, bubbletest.Options{Options: options}), t}
		ctx := t.Context()
		compare := func(when string, wantKeys int) {
			t.Helper()
			time.Sleep(10 * time.Second)
			all, _, err := s.Client().KeyLags(ctx, nil)
			kmstest.OK(t, err)
			pending, _, err := s.Client().PendingKeyLags(ctx)
			kmstest.OK(t, err)
			if got, want := pending.Text(0), all.Behind().Text(0); got != want {
				t.Errorf("%s: got\n%swant\n%s", when, got, want)
			}
			keys := map[string]bool{}
			for _, l := range pending {
				keys[l.Key] = true
			}
			if len(keys) != wantKeys {
				t.Errorf("%s: %d keys are pending, want %d", when, len(keys), wantKeys)
			}
		}
		var keys []string
		for i := range 3 {
			keys = append(keys, s.KMS(east).Make(true))
			s.replicate(keys[i], west)
		}
		s.converge()
		compare("after convergence", 0)

		kmstest.OK(t, s.PauseSync(ctx, west, true))
		s.must(s.KMS(east).EnableKeyRotation(ctx, &kms.EnableKeyRotationInput{KeyId: &keys[0]}))
		compare("with a key record pending", 1)
		s.must(s.KMS(west).DisableKey(ctx, &kms.DisableKeyInput{KeyId: &keys[1]}))
		compare("with a status pending too", 2)
		kmstest.OK(t, s.Kill(ctx, west+"/1"))
		kmstest.OK(t, s.Start(ctx, west+"/1"))
		compare("under a leader that does not know of the status", 2)

		kmstest.OK(t, s.PauseSync(ctx, west, false))
		s.converge()
		compare("after the pause", 0)
	})
}

// TestRebuiltRegionIsNotBehind checks the lag of a key whose former primary is rebuilt without it.
func TestRebuiltRegionIsNotBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		options := operate.Options{Regions: []string{east, west}, Nodes: 1}
		s := server{bubbletest.New(t, bubbletest.Options{Options: options}), t}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		key := client.KeyName{ID: s.KMS(east).Make(true)}
		wantBehind := func(want int) {
			t.Helper()
			for _, only := range []*client.KeyName{nil, &key} {
				lags, _, err := s.Client().KeyLags(ctx, only)
				if err != nil || len(lags.Behind()) != want {
					t.Errorf("want %d pending, got the error %v and:\n%s", want, err, lags.Text(0))
				}
			}
			if lags, _, err := s.Client().PendingKeyLags(ctx); err != nil || len(lags) != want {
				t.Errorf("PendingKeyLags: want %d, got the error %v and:\n%s", want, err, lags.Text(0))
			}
		}
		s.replicate(key.ID, west)
		s.converge()
		kmstest.OK(t, s.Kill(ctx, east+"/1"))
		s.must(s.ForcePromote(ctx, key, west, false))
		wantBehind(1) // the Region may return with its replica

		s.must(s.RecoverRegion(ctx, east, operate.RecoverOptions{Force: true, Empty: true}))
		s.converge()
		wantBehind(0)
		s.must(s.Client().AwaitKeyConverged(ctx, key))

		kmstest.OK(t, s.PauseSync(ctx, east, true))
		s.must(s.KMS(west).ReplicateKey(ctx, &kms.ReplicateKeyInput{KeyId: &key.ID, ReplicaRegion: new(east)}))
		wantBehind(1)
		kmstest.OK(t, s.PauseSync(ctx, east, false))
		s.must(s.Client().AwaitKeyConverged(ctx, key))
		s.wantReady(key.ID, west, east, west)
	})
}

// TestKeyWaitIgnoresOtherWork checks that a paused Region holds up only the keys that it lacks.
func TestKeyWaitIgnoresOtherWork(t *testing.T) {
	sizetest.Slow(t)
	withServer(t, func(t *testing.T, s server) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		key, other := s.KMS(east).Make(true), s.KMS(east).Make(true)
		s.replicate(key, west)
		s.replicate(key, south)
		s.replicate(other, south)
		s.converge()
		kmstest.OK(t, s.PauseSync(ctx, south, true))
		s.must(s.KMS(east).EnableKeyRotation(ctx, &kms.EnableKeyRotationInput{KeyId: &other}))
		s.must(s.KMS(west).DisableKey(ctx, &kms.DisableKeyInput{KeyId: &key}))
		s.must(s.Client().AwaitKeyConverged(ctx, client.KeyName{ID: key}))
		ctx, cancel = context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		if _, err := s.Client().AwaitKeyConverged(ctx, client.KeyName{ID: other}); err == nil {
			t.Error("the key that a paused Region lacks has converged")
		}
	})
}

// TestLaterWritesDoNotProlongAWait runs waits while the Regions are never at rest, because writes
// come faster than they cross the links.
func TestLaterWritesDoNotProlongAWait(t *testing.T) {
	sizetest.Slow(t)
	const latency = 20 * time.Millisecond
	for name, c := range map[string]struct {
		write func(s server, hot string, n int)
		limit time.Duration
	}{
		"new keys": {func(s server, _ string, _ int) { s.replicate(s.KMS(east).Make(true), west) }, 12 * latency},
		"one key": {func(s server, hot string, n int) {
			in := &kms.EnableKeyRotationInput{KeyId: &hot, RotationPeriodInDays: new(int32(90 + n))}
			s.must(s.KMS(east).EnableKeyRotation(s.t.Context(), in))
		}, 100 * latency},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, func(t *testing.T, s server) {
				key, hot := s.KMS(east).Make(true), s.KMS(east).Make(true)
				s.replicate(key, west)
				s.replicate(key, south)
				s.replicate(hot, west)
				s.converge()
				kmstest.OK(t, s.AddFaults(t.Context(), fault.Rule{Kind: fault.Delay, A: east, B: west, Latency: latency}))
				writes := 0
				defer keepWriting(latency, func() {
					writes++
					c.write(s, hot, writes)
				})()
				time.Sleep(5 * latency)
				s.move(key)
				s.within(c.limit, "the wait", s.converge)
				s.wantReady(key, west, east, west, south)
				s.within(2*c.limit, "advancing the clock", func() {
					kmstest.OK(t, s.AdvanceClock(t.Context(), time.Hour, func(view.DueEvent) error { return nil }))
				})
			})
		})
	}
}
