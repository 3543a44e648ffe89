package replication_test

import (
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/replication"
)

func TestAttemptsRecordLossAndAcknowledgment(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		time.Sleep(10 * time.Second) // the Regions exchange their sealing keys
		fx.network.SetLoss(1)
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		time.Sleep(10 * time.Second)
		fx.network.SetLoss(0)
		fx.within(time.Minute, "converged", func() bool { return fx.converged(ref, east, west) && fx.idle() })

		var results []replication.AttemptResult
		for _, a := range fx.regions[east].relay.Attempts() {
			if a.Name == "record 1.1" && a.To == west && a.KeyID == ref.KeyID && a.Kind == replication.KindRecord {
				results = append(results, a.Result)
			}
		}
		want := []replication.AttemptResult{replication.AttemptNoResponse, replication.AttemptAcknowledged}
		if !slices.Equal(slices.Compact(results), want) {
			t.Errorf("results %v, want %v", results, want)
		}
	})
}

// A new leader cannot send key material until the peer has announced its sealing key.
func TestWaitingForSealingKeyIsNotAnAttempt(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		fx.network.SetLoss(1)
		fx.network.Wipe() // an announcement that is already in flight would reach the new leader
		sender := fx.regions[east]
		sender.relay.Stop()
		fx.startRelay(sender)
		fx.replicate(east, fx.create(east), west)
		time.Sleep(10 * time.Second)
		if attempts := sender.relay.Attempts(); len(attempts) > 0 {
			t.Errorf("nothing could be sent, but the attempts are %+v", attempts)
		}
	})
}

func TestAttemptsAreBoundedAndReportBatches(t *testing.T) {
	sizetest.Slow(t)
	withFixture(t, reliable, func(fx *fixture) {
		time.Sleep(time.Second) // let the links come up
		fx.replicateMany(16, time.Minute)
		sender := fx.regions[east].relay
		if !slices.ContainsFunc(sender.Attempts(), func(a replication.Attempt) bool { return a.Kind == replication.KindBatch }) {
			t.Error("no attempt was part of a batch")
		}

		fx.network.SetLoss(1)
		for range 50 { // many keys fill the list in less virtual time than one
			fx.replicate(east, fx.create(east), west)
		}
		for len(sender.Attempts()) < 1000 {
			time.Sleep(time.Minute)
		}
		time.Sleep(10 * time.Minute)
		attempts := sender.Attempts()
		if sorted := slices.IsSortedFunc(attempts, func(a, b replication.Attempt) int { return int(a.SentMillis - b.SentMillis) }); !sorted || len(attempts) != 1000 {
			t.Errorf("got %d attempts (sorted: %t), want the latest 1000 in order", len(attempts), sorted)
		}
	})
}
