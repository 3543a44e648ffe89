package sim

import (
	"testing"

	"github.com/meridian-kms/meridian/replication/check/protocol"
)

// TestRegressionSeeds reruns seeds that once violated an invariant. A change to the random
// generator can make these seeds meaningless, so keyengine/family has explicit tests for the same
// bugs.
func TestRegressionSeeds(t *testing.T) {
	for _, pinned := range []struct {
		seed    uint64
		hostile bool
		broke   protocol.Invariant
	}{
		// A Region accepted key material from a peer's old life after responding to its new one.
		{seed: 10075099, broke: protocol.DecryptAnywhere},
		{seed: 10332974, broke: protocol.DecryptAnywhere},
		// A restore lost all key materials and clients deleted the other copies, so the primary
		// waited forever.
		{seed: 10106644, broke: protocol.TokenNotLost},
		{seed: 10120402, broke: protocol.TokenNotLost},
		{seed: 10144147, broke: protocol.TokenNotLost},
		{seed: 10182635, broke: protocol.TokenNotLost},
		{seed: 10363883, broke: protocol.TokenNotLost},
		{seed: 10403600, broke: protocol.TokenNotLost},
		{seed: 10479364, broke: protocol.TokenNotLost},
		// Two Regions were restored from backups at the same time.
		{seed: 10144540, broke: protocol.CryptoContinuity},
		// A Region was restored twice within one primary epoch, and no peer knew of the first
		// restore.
		{seed: 10585520, broke: protocol.SingleWriter},
		// A restored, orphaned replica erased key material that the restored primary had lost.
		{seed: 11865601, broke: protocol.NoSilentMaterialLoss},
		// A force-promoted primary held key material that no other Region knew about.
		{seed: 30087156, hostile: true, broke: protocol.SharedPropertiesConverge},
		// Two restored Regions each resumed as primary in the same epoch.
		{seed: 100332126, broke: protocol.AtMostOnePrimaryPerEpoch},
		// A Region accepted a peer's key material after it had already reported to the recovering
		// primary.
		{seed: 101986714, broke: protocol.DecryptAnywhere},
		// Clients deleted the last copy of key material that a restored Region had lost.
		{seed: 101744525, broke: protocol.NoSilentMaterialLoss},
		// Two replicas were force-promoted, the second without knowing of the first.
		{seed: 300308346, hostile: true, broke: protocol.DecryptAnywhere},
		// A fenced replica lacked key material and was endlessly resent the key record without that
		// material.
		{seed: 58225, hostile: true, broke: protocol.FewMessages},
		// A restored Region had fenced all its peers, so it had none to recover its lost state
		// from.
		{seed: 800760917, broke: protocol.SharedPropertiesConverge},
		{seed: 800940014, broke: protocol.NothingStuck},
		// A replica was created after the multi-Region key had been deleted everywhere else.
		{seed: 801043845, broke: protocol.DecryptAnywhere},
		// A fenced Region returned after the others had rotated the key and then deleted it.
		{seed: 188334688, broke: protocol.DecryptAnywhere},
		{seed: 910441139, broke: protocol.DecryptAnywhere},
		// A restored Region wrote a tombstone for a key missing from its backup, although it was
		// the key's primary.
		{seed: 3000080573, broke: protocol.TokenNotLost},
		// The primary had lost all key materials, and the only replica that held one was waiting
		// for the primary.
		{seed: 4000042925, broke: protocol.NothingStuck},
		{seed: 4000052923, broke: protocol.NothingStuck},
		{seed: 4000295645, broke: protocol.NothingStuck},
		{seed: 4000568405, broke: protocol.NothingStuck},
		// After clients deleted all other replicas, the checker counted an incomplete one started
		// by a deposed primary.
		{seed: 5000453286, broke: protocol.NoSilentMaterialLoss},
		{seed: 5001051999, broke: protocol.NoSilentMaterialLoss},
		// A restored replica was deleted along with the rest of the key, although it had become
		// primary after its backup.
		{seed: 5001555445, broke: protocol.TokenNotLost},
	} {
		for _, f := range Run(t.Context(), Options{Base: pinned.seed, Seeds: 1, Hostile: pinned.hostile, Workers: 1}).Failures {
			t.Errorf("regression of %s: %v", pinned.broke, f)
		}
	}
}
