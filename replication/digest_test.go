package replication

import (
	"encoding/hex"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/family"
)

// TestDigestHashIsStable pins the anti-entropy bucket hash. If it changed, Regions that run
// different releases would report a mismatch forever.
func TestDigestHashIsStable(t *testing.T) {
	first := Entry{Account: "111122223333", KeyID: "mrk-1234abcd12ab34cd56ef1234567890ab", Version: family.Version{Epoch: 1, Seq: 1}}
	later := first
	later.Version.Seq, later.Incarnation, later.StatusVersion = 300, family.Version{Gen: 2, GenBy: "eu-west-1"}, 7
	var inv digestBuckets
	inv.put(first.Ref(), first, true)
	inv.sums()
	inv.put(later.Ref(), later, true)
	bucket := bucketOf(first.Ref())
	if sum := hex.EncodeToString(inv.sums()[int(bucket)*sumSize:][:sumSize]); sum != "b7c2a8a443b17760a2f3a7ebb105f615" {
		t.Errorf("bucket %d has unexpected hash %s", bucket, sum)
	}
	if listed := inv.list([]byte{bucket}).Entries; !slices.Equal(listed, []Entry{later}) {
		t.Errorf("unexpected bucket entries %+v", listed)
	}
}
