package replication_test

import (
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/membus"
)

// replicateMany creates n replicated keys while the relay is stopped, so that all are sent together
// when it restarts, and waits for convergence.
func (fx *fixture) replicateMany(n int, timeout time.Duration) (refs []keyengine.Ref) {
	fx.regions[east].relay.Stop()
	for range n {
		refs = append(refs, fx.create(east))
		fx.replicate(east, refs[len(refs)-1], west)
	}
	fx.startRelay(fx.regions[east])
	fx.within(timeout, "all have converged", func() bool {
		time.Sleep(time.Second) // virtual time is cheaper than frequent polling
		return !slices.ContainsFunc(refs, func(ref keyengine.Ref) bool { return !fx.converged(ref, east, west) }) && fx.idle()
	})
	return refs
}

// TestBatchingReducesEnvelopes replicates many keys at once. Without batching, each key takes two
// record and two status envelopes.
func TestBatchingReducesEnvelopes(t *testing.T) {
	const keys = 16
	withFixture(t, reliable, func(fx *fixture) {
		sent := func() (n uint64) { return fx.regions[east].relay.Stats().Sent + fx.regions[west].relay.Stats().Sent }
		before := sent()
		refs := fx.replicateMany(keys, time.Minute)
		if n := sent() - before; n > 3*keys {
			t.Errorf("%d envelopes for %d keys", n, keys)
		}
		fx.sameMaterials(refs[keys-1], east, west)
	})
}

// TestBatchesOnLossyNetwork checks convergence when batches are lost, duplicated, delayed and
// encrypted to an outdated sealing key.
func TestBatchesOnLossyNetwork(t *testing.T) {
	withFixture(t, membus.Options{Seed: 1, Loss: 0.3, Duplicate: 0.2, Delay: 200 * time.Millisecond}, func(fx *fixture) {
		if err := fx.regions[west].ring.AdvanceTo(5); err != nil {
			t.Fatal(err)
		}
		fx.do(west, keyengine.AdvanceSealingKey{Step: 5})
		for _, ref := range fx.replicateMany(20, 5*time.Minute) {
			fx.sameMaterials(ref, east, west)
		}
	})
}

// TestInvalidBatchPartIsIsolated checks that a forged or malformed part of a batch does not affect
// the other parts.
func TestInvalidBatchPartIsIsolated(t *testing.T) {
	withFixture(t, reliable, func(fx *fixture) {
		time.Sleep(time.Second) // let the links come up
		ref := fx.create(east)
		fx.replicate(east, ref, west)
		fx.within(time.Second, "converged", func() bool { return fx.converged(ref, east, west) && fx.idle() })
		member := fx.regions[west].family(ref)
		status := func(from string) replication.Item {
			s := family.StatusOf(west, member)
			s.From = from
			return replication.Item{Kind: replication.KindStatus, Body: canonical.Marshal(&replication.StatusBody{
				Partition: "aws", Account: ref.Account, KeyID: ref.KeyID, Status: s,
			})}
		}
		forged := member.Record
		forged.Version.Seq += 9
		record := replication.Item{Kind: replication.KindRecord, Body: canonical.Marshal(&replication.RecordBody{
			Record: forged, Signature: fx.regions[west].ring.Sign("meridian/record/1", canonical.Marshal(&forged)), // wrong signer: the record's writer is east
		})}
		a := fx.sendSigned(west, east, replication.KindBatch, canonical.Marshal(&replication.BatchBody{Parts: []replication.Item{
			status(west), status(south), record, {Kind: replication.KindStatus, Body: []byte("none")}, status(west),
		}}))
		var codes []replication.Code
		for _, part := range a.Parts {
			own, err := replication.DecodeBody[replication.ResponseBody](part.Body)
			if err != nil {
				t.Fatal(err)
			}
			codes = append(codes, own.Code)
		}
		rejected := replication.CodeRejected
		if want := []replication.Code{replication.CodeOK, rejected, rejected, rejected, replication.CodeOK}; !slices.Equal(codes, want) {
			t.Errorf("response codes %v, want %v", codes, want)
		}
		if fx.regions[east].family(ref).Record.Version != member.Record.Version {
			t.Error("a forged record was applied")
		}
	})
}
