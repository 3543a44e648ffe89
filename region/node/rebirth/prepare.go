package rebirth

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// ErrWrongRing is matched by the error of [Prepare] when the key ring cannot decrypt the snapshot.
var ErrWrongRing = errors.New("wrong key ring")

const wrongRingAdvice = "name the key ring that was saved with this backup, or a later copy of it, with --keyring"

// Prepared describes the state from which a recovered or restored Region starts.
type Prepared struct {
	statedb.Rewritten
	Life      uint64        // latest life in the snapshot; the new one must be greater
	Ring      *keyring.Ring // the key ring of the new history
	Unwrapped int           // key materials that the old ring decrypted: all that are not Lost
	// WrongLeaves is set together with [ErrWrongRing]; see [region.WrongLeaves].
	WrongLeaves map[uint64]keyengine.Ref
}

// Prepare builds the state from which a recovered or restored Region starts. It rewrites the snapshot in, up to
// the restore point in o, to the file to, which must not exist. It leaves no file behind on failure. The result has
// a copy (fork) of ring for the new Region.
//
// Prepare unwraps every key material with ring, the key ring of the old history, and fails with [ErrWrongRing] if
// one does not decrypt. Material whose wrapping key (leaf) the ring has destroyed was deleted after the snapshot
// and is reported in Lost. So is material for which o.HasLeaf, if set, returns false.
//
// If the ring has destroyed the wrapping keys of all of the material, there is nothing to unwrap, so even
// an unrelated ring would pass. In that case savedWith, the copy of cluster.json that was saved with ring,
// decides whether the ring belongs to the snapshot's history. It is ignored if it is nil or describes another
// ring.
func Prepare(
	in io.Reader, to string, ring *keyring.Ring, o statedb.RewriteOptions, savedWith *layout.Cluster,
) (b Prepared, err error) {
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return b, err
	}
	defer func() {
		err = errors.Join(err, out.Close())
		if err != nil {
			err = errors.Join(err, os.Remove(to))
		}
	}()
	// Add hooks to the options. While Rewrite runs, they leave out the key material whose wrapping key is
	// destroyed, try to unwrap the rest, and record the results in found.
	var found inspection
	options := found.observe(o, ring)
	b.Rewritten, err = statedb.Rewrite(in, to+".scratch", options, out)
	b.Life = found.life
	b.WrongLeaves = found.wrongLeaves
	if err != nil {
		return b, err
	}
	b.Life = max(b.Life, b.From.Life) // the input snapshot's may be later, and the new life must exceed both
	b.Unwrapped = found.check.Unwrapped
	check := found.check             // counts the materials by result: unwrapped, failed, or wrapping key destroyed
	check.Destroyed += found.dropped // the materials that were left out, and so never tried
	if err := b.acceptRing(ring, check, savedWith); err != nil {
		return b, err
	}
	// The fork replaces the wrapping keys (leaves) that the snapshot has not used, because the old
	// history may since have used or destroyed them.
	b.Ring, err = ring.Fork(b.Meta.ClusterID, found.nextLeaf, rand.Reader)
	if err != nil {
		return b, err
	}
	return b, out.Sync()
}

// inspection is what Prepare learns about a snapshot while statedb.Rewrite copies it.
type inspection struct {
	life        uint64
	nextLeaf    uint64
	check       region.RingCheck
	wrongLeaves map[uint64]keyengine.Ref
	dropped     int // key materials that Rewrite left out before check was made
}

// observe returns o with hooks that fill in i, and that leave out the key material whose wrapping key
// ring has destroyed. The hooks that o already has still run.
func (i *inspection) observe(o statedb.RewriteOptions, ring *keyring.Ring) statedb.RewriteOptions {
	wanted, inspect := o.HasLeaf, o.Inspect
	o.HasLeaf = func(leaf uint64) bool {
		held := ring.HasLeaf(leaf) && (wanted == nil || wanted(leaf))
		if !held {
			i.dropped++
		}
		return held
	}
	o.Inspect = func(r rows.Reader) {
		v := keyengine.NewView(r, keyengine.Place{})
		i.life, i.nextLeaf = v.Life(), v.NextLeaf()
		i.check = region.CheckRing(r, ring)
		if i.check.Failed > 0 {
			i.wrongLeaves = region.WrongLeaves(r, ring)
		}
		if inspect != nil {
			inspect(r)
		}
	}
	return o
}

// acceptRing returns an error unless ring belongs to the snapshot, judging by how much of the
// snapshot's key material it unwrapped.
func (p Prepared) acceptRing(ring *keyring.Ring, check region.RingCheck, savedWith *layout.Cluster) error {
	name := p.From.Region
	switch {
	case ring.Region() != name:
		return fmt.Errorf("%w: it belongs to %s, not to %s; %s", ErrWrongRing, ring.Region(), name, wrongRingAdvice)
	case check.Failed > 0 && check.Unwrapped > 0:
		return fmt.Errorf("%w: it cannot decrypt %d of the %d key materials of %s, "+
			"because the Region was recovered or restored between the copy of the ring and the backup; %s",
			ErrWrongRing, check.Failed, check.Total(), name, wrongRingAdvice)
	case check.Failed > 0, check.Unwrapped == 0 && check.Destroyed > 0 && p.fromOtherHistory(ring, savedWith):
		return fmt.Errorf("%w: it decrypts none of the %d key materials of %s; "+
			"`recover-region --empty` replaces a Region's ring, "+
			"and a ring copied before a recovery cannot decrypt keys created after it; %s",
			ErrWrongRing, check.Total(), name, wrongRingAdvice)
	}
	return nil
}

// fromOtherHistory reports whether c, the cluster.json saved with ring, shows that the ring does
// not match the snapshot. That is the case if the ring was copied in an earlier life
// than the snapshot, or in a later one and the Region's ring has been replaced.
func (p Prepared) fromOtherHistory(ring *keyring.Ring, c *layout.Cluster) bool {
	if c == nil || c.ID != ring.ClusterID() {
		return false
	}
	r, ok := c.Region(ring.Region())
	if !ok || !bytes.Equal(r.SigningKey, ring.Public().Signing) {
		return false
	}
	ringLife := max(r.Life, 1)
	return ringLife < p.Life || (ringLife > p.Life && len(r.FormerKeys) > 0)
}
