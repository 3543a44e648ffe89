package e2e

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/layout"
)

// The feature levels that the two programs know, and what the next one adds to a description that is changed once its
// level is in force: see keyengine.NextMark.
const (
	oldLevel  uint32 = keyengine.FeatureLevel
	nextLevel        = oldLevel + 1
	nextMark         = " (as of the next level)"
)

// upgrade is a cluster of two Regions on its way from one program to the next.
type upgrade struct {
	*cluster
	next *cluster // the same, by the next program
}

// TestMixedVersions upgrades a cluster under load to a program that knows one version of one event more. While one node
// of a Region runs the old program, the new version is not written and going back works; when none does, it is, and the
// old program refuses to start. Keys go both ways between a Region of the new level and one of the old.
func TestMixedVersions(t *testing.T) {
	amongDrills(t)
	t.Parallel()
	next := filepath.Join(t.TempDir(), "meridian-next")
	ok(t, build(next, "-tags", "nextlevel"))
	u := newUpgrade(t, program, next)
	load := u.load()

	u.next.do(t, "restart", layout.NodeName(east, 1))
	u.next.do(t, "restart", layout.NodeName(east, 2))
	if old := layout.NodeName(east, 3); u.region(t, east).Leader == old {
		u.do(t, "restart", old) // hands over to one of the next program
	}
	u.levels(east, oldLevel, nextLevel, nextLevel, oldLevel)
	u.describes(east, "")
	u.do(t, "restart", layout.NodeName(east, 1)) // back
	u.levels(east, oldLevel, oldLevel, nextLevel, oldLevel)
	u.describes(east, "")

	u.next.do(t, "restart", east, "--rolling")
	u.levels(east, nextLevel, nextLevel, nextLevel, nextLevel)
	u.describes(east, nextMark)
	u.refusesOld(layout.NodeName(east, 3))

	u.levels(west, oldLevel, oldLevel, oldLevel, oldLevel)
	u.bothWays(east, west)
	u.bothWays(west, east)
	u.describes(west, "")

	load()
	u.next.verify(t)
}

// newUpgrade starts a cluster of two Regions by one program that is to be upgraded to another.
func newUpgrade(t *testing.T, from, to string) *upgrade {
	c := startPair(t, from)
	next := *c
	next.by = to
	return &upgrade{cluster: c, next: &next}
}

// startPair starts a cluster of two Regions by a program.
func startPair(t *testing.T, by string) *cluster {
	c := place(t, 2, nodes)
	c.by = by
	c.up([]string{east, west}, nodes)
	return c
}

// load has both Regions used as applications use them, until the function that it returns is called. No call may fail.
func (u *upgrade) load() (end func()) {
	here, there := kmstest.Write(u.usual(east), 1), kmstest.Write(u.usual(west), 1)
	return func() { here.Check(); there.Check() }
}

// levels waits until a Region has a feature level, and its nodes know those that follow.
func (u *upgrade) levels(region string, level uint32, known ...uint32) {
	u.t.Helper()
	kmstest.Eventually(u.t, fmt.Sprintf("%s has level %d", region, level), func() error {
		r := u.region(u.t, region)
		var says []uint32
		for _, n := range r.Nodes {
			says = append(says, n.KnownLevel)
		}
		if r.FeatureLevel != level || !slices.Equal(says, known) {
			return fmt.Errorf("it has %d, its nodes know %v", r.FeatureLevel, says)
		}
		return nil
	})
}

// describes changes a description, at every node's door, and requires what the level makes of it.
func (u *upgrade) describes(region, mark string) {
	u.t.Helper()
	client := u.usual(region)
	key := client.Make(false)
	for range 3 {
		text := kmstest.Unique("text")
		_, err := client.UpdateKeyDescription(u.t.Context(), &kms.UpdateKeyDescriptionInput{KeyId: &key, Description: &text})
		ok(u.t, err)
		m, err := client.Describe(key)
		ok(u.t, err)
		if *m.Description != text+mark {
			u.t.Errorf("%s: the description is %q, want %q", region, *m.Description, text+mark)
		}
	}
}

// refusesOld starts a node with the old program, which says why it cannot, and then with the right one.
func (u *upgrade) refusesOld(node string) {
	u.t.Helper()
	u.do(u.t, "stop", node)
	_, err := u.run("start", node)
	var says string
	if err != nil {
		says = err.Error()
	}
	if !strings.Contains(says, fmt.Sprintf("feature level %d, this program knows %d", nextLevel, oldLevel)) || !strings.Contains(says, "with the program that the other nodes of "+layout.RegionOf(node)+" run") {
		u.t.Errorf("%s with the old program: %v", node, err)
	}
	u.next.do(u.t, "start", node)
}

// bothWays makes a multi-Region key in one Region, gives the other a replica and then the primary role, and rotates it
// there.
func (u *upgrade) bothWays(from, to string) {
	u.t.Helper()
	here, there := u.patient(from), u.patient(to)
	key := here.Make(true)
	here.Replicate(key, there)
	there.Opens(here.Seal(key, "over there"), "over there")
	here.Promote(key, there)
	before, err := there.Describe(key)
	ok(u.t, err)
	_, err = there.RotateKeyOnDemand(u.t.Context(), &kms.RotateKeyOnDemandInput{KeyId: &key})
	ok(u.t, err)
	kmstest.Eventually(u.t, from+" has the new material", func() error {
		m, err := here.Describe(key)
		if err == nil && *m.CurrentKeyMaterialId == *before.CurrentKeyMaterialId {
			err = errors.New("it has the old one")
		}
		return err
	})
	there.Opens(here.Seal(key, "and back"), "and back")
}
