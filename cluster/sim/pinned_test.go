package sim

import (
	"testing"

	"github.com/meridian-kms/meridian/cluster/judge/protocol"
)

// TestOnceBroken plays seeds that broke a promise once. The stories of keyengine/family show why. They keep their meaning when the
// simulation draws differently, which these seeds may not.
func TestOnceBroken(t *testing.T) {
	for _, pinned := range []struct {
		seed    uint64
		hostile bool
		broke   protocol.Invariant
	}{
		// Secrets of an earlier life were taken in by a Region that had answered the new one.
		{seed: 10075099, broke: protocol.DecryptAnywhere},
		{seed: 10332974, broke: protocol.DecryptAnywhere},
		// All materials were lost with a history and deleted elsewhere; the primary waited for ever.
		{seed: 10106644, broke: protocol.TokenNotLost},
		{seed: 10120402, broke: protocol.TokenNotLost},
		{seed: 10144147, broke: protocol.TokenNotLost},
		{seed: 10182635, broke: protocol.TokenNotLost},
		{seed: 10363883, broke: protocol.TokenNotLost},
		{seed: 10403600, broke: protocol.TokenNotLost},
		{seed: 10479364, broke: protocol.TokenNotLost},
		// Two Regions were restored at once.
		{seed: 10144540, broke: protocol.CryptoContinuity},
		// Two lives of a Region began in one epoch, and no other Region knew of the first.
		{seed: 10585520, broke: protocol.SingleWriter},
		// A reborn orphan erased what a reborn primary had forgotten.
		{seed: 11865601, broke: protocol.NoSilentMaterialLoss},
		// A primary promoted by force held a material that no other member knew.
		{seed: 30087156, hostile: true, broke: protocol.SharedPropertiesConverge},
		// Two Regions began a life of their own in one epoch.
		{seed: 100332126, broke: protocol.AtMostOnePrimaryPerEpoch},
		// A Region took in another's secrets after the primary had heard it.
		{seed: 101986714, broke: protocol.DecryptAnywhere},
		// Callers deleted the last copy of what a restored Region had forgotten.
		{seed: 101744525, broke: protocol.NoSilentMaterialLoss},
		// Two members were promoted by force, and the second had not heard of the first.
		{seed: 300308346, hostile: true, broke: protocol.DecryptAnywhere},
		// A member that was given up lacked a material, and was sent the record without it again and again.
		{seed: 58225, hostile: true, broke: protocol.FewMessages},
		// A Region was restored that had given up all others, so it could ask none for what it forgot.
		{seed: 800760917, broke: protocol.SharedPropertiesConverge},
		{seed: 800940014, broke: protocol.NothingStuck},
		// A replica was made when its family was over.
		{seed: 801043845, broke: protocol.DecryptAnywhere},
		// A Region that was given up returned when the others had deleted the key, and what was rotated meanwhile with it.
		{seed: 188334688, broke: protocol.DecryptAnywhere},
		{seed: 910441139, broke: protocol.DecryptAnywhere},
		// A restored Region left a tombstone of a key that it had forgotten, although it was the key's primary.
		{seed: 3000080573, broke: protocol.TokenNotLost},
		// The primary had forgotten all materials, and the only member that had one waited for it.
		{seed: 4000042925, broke: protocol.NothingStuck},
		{seed: 4000052923, broke: protocol.NothingStuck},
		{seed: 4000295645, broke: protocol.NothingStuck},
		{seed: 4000568405, broke: protocol.NothingStuck},
		// The judge counted a replica that only a deposed primary had begun to make, when callers had deleted all others.
		{seed: 5000453286, broke: protocol.NoSilentMaterialLoss},
		{seed: 5001051999, broke: protocol.NoSilentMaterialLoss},
		// A restored member ended with its family, although it had taken over since its backup.
		{seed: 5001555445, broke: protocol.TokenNotLost},
	} {
		for _, f := range Run(t.Context(), Options{Base: pinned.seed, Seeds: 1, Hostile: pinned.hostile, Workers: 1}).Failures {
			t.Errorf("broke %s once: %v", pinned.broke, f)
		}
	}
}
