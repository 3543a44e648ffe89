package e2e

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/layout"
)

// The feature levels of the current binary and of one built with the nextlevel tag. Once the higher
// level is active, UpdateKeyDescription appends nextMark (see keyengine.NextMark).
const (
	oldLevel  uint32 = keyengine.FeatureLevel
	nextLevel        = oldLevel + 1
	nextMark         = " (as of the next level)"
)

// upgrade is a two-Region cluster that is being upgraded from one binary to another.
type upgrade struct {
	*cluster
	next *cluster // the same cluster, controlled with the newer binary
}

// TestMixedVersions upgrades a cluster under load to a binary with one more event version. While
// any node of a Region runs the old binary, the new version must not be written and rollback must
// work. After that, the old binary must fail to start. Keys must replicate both ways between
// Regions at different feature levels.
func TestMixedVersions(t *testing.T) {
	skipIfShort(t)
	sizetest.OnRequest(t, "drills")
	t.Parallel()
	next := filepath.Join(t.TempDir(), "meridian-next")
	ok(t, build(next, "-tags", "nextlevel"))
	u := newUpgrade(t, program, next)
	load := u.load()

	u.next.do(t, "restart", layout.NodeName(east, 1))
	u.next.do(t, "restart", layout.NodeName(east, 2))
	if old := layout.NodeName(east, 3); u.region(t, east).Leader == old {
		u.do(t, "restart", old) // transfers leadership to an upgraded node
	}
	u.awaitLevels(east, oldLevel, nextLevel, nextLevel, oldLevel)
	u.checkDescriptionMark(east, "")
	u.do(t, "restart", layout.NodeName(east, 1)) // roll back to the old binary
	u.awaitLevels(east, oldLevel, oldLevel, nextLevel, oldLevel)
	u.checkDescriptionMark(east, "")

	u.do(t, "up", "--detach", "--backup-to", t.TempDir(), "--backup-keyring", t.TempDir())
	supervisor := u.status(t).SupervisorPID
	u.next.do(t, "restart", east, "--rolling")
	if now := u.status(t).SupervisorPID; now == supervisor || now == 0 {
		t.Errorf("the supervisor is process %d, want a new one, which can verify backups of the next level", now)
	}
	u.awaitLevels(east, nextLevel, nextLevel, nextLevel, nextLevel)
	u.checkDescriptionMark(east, nextMark)
	u.checkOldBinaryRejected(layout.NodeName(east, 3))

	u.awaitLevels(west, oldLevel, oldLevel, oldLevel, oldLevel)
	u.checkReplication(east, west)
	u.checkReplication(west, east)
	u.checkDescriptionMark(west, "")

	load()
	u.next.verify(t)
}

// newUpgrade starts a two-Region cluster with binary from, ready to be upgraded to binary to.
func newUpgrade(t *testing.T, from, to string) *upgrade {
	c := startPair(t, from)
	next := *c
	next.binary = to
	return &upgrade{cluster: c, next: &next}
}

// startPair starts a two-Region cluster with the given binary.
func startPair(t *testing.T, binary string) *cluster {
	c := newCluster(t, 2, nodes)
	c.binary = binary
	c.up([]string{east, west}, nodes)
	return c
}

// load starts a write workload in both Regions. The returned function stops it and checks that no
// write was lost.
func (u *upgrade) load() (end func()) {
	local, remote := testkit.Write(u.defaultClient(east), 1), testkit.Write(u.defaultClient(west), 1)
	return func() { local.Check(); remote.Check() }
}

// awaitLevels waits until a Region's active feature level is level and its nodes, in order, support
// the levels in known.
func (u *upgrade) awaitLevels(region string, level uint32, known ...uint32) {
	u.t.Helper()
	kmstest.Eventually(u.t, fmt.Sprintf("%s has level %d", region, level), func() error {
		r := u.region(u.t, region)
		var message []uint32
		for _, n := range r.Nodes {
			message = append(message, n.KnownLevel)
		}
		if r.FeatureLevel != level || !slices.Equal(message, known) {
			return fmt.Errorf("active level is %d, nodes support %v", r.FeatureLevel, message)
		}
		return nil
	})
}

// checkDescriptionMark updates a key description three times and checks that the active feature
// level appends mark.
func (u *upgrade) checkDescriptionMark(region, mark string) {
	u.t.Helper()
	client := u.defaultClient(region)
	key := client.Make(false)
	for range 3 {
		text := testkit.Unique("text")
		_, err := client.UpdateKeyDescription(u.t.Context(), &kms.UpdateKeyDescriptionInput{KeyId: &key, Description: &text})
		ok(u.t, err)
		m, err := client.Describe(key)
		ok(u.t, err)
		if *m.Description != text+mark {
			u.t.Errorf("%s: the description is %q, want %q", region, *m.Description, text+mark)
		}
	}
}

// checkOldBinaryRejected checks that a node fails to start with the old binary and explains why,
// then starts it with the new one.
func (u *upgrade) checkOldBinaryRejected(node string) {
	u.t.Helper()
	u.do(u.t, "stop", node)
	_, err := u.run("start", node)
	var message string
	if err != nil {
		message = err.Error()
	}
	if !strings.Contains(message, fmt.Sprintf("feature level %d, but this build supports up to %d", nextLevel, oldLevel)) || !strings.Contains(message, "with the program that the other nodes of "+layout.RegionOf(node)+" run") {
		u.t.Errorf("%s with the old program: %v", node, err)
	}
	u.next.do(u.t, "start", node)
}

// checkReplication creates a multi-Region key in Region from and replicates it to Region to. It
// then moves the primary, rotates the key and checks that the new material replicates back.
func (u *upgrade) checkReplication(from, to string) {
	u.t.Helper()
	local, remote := u.retryingClient(from), u.retryingClient(to)
	key := local.Make(true)
	local.Replicate(key, remote)
	remote.Opens(local.Seal(key, "over there"), "over there")
	local.Promote(key, remote)
	before, err := remote.Describe(key)
	ok(u.t, err)
	_, err = remote.RotateKeyOnDemand(u.t.Context(), &kms.RotateKeyOnDemandInput{KeyId: &key})
	ok(u.t, err)
	kmstest.Eventually(u.t, from+" has the new material", func() error {
		m, err := local.Describe(key)
		if err == nil && *m.CurrentKeyMaterialId == *before.CurrentKeyMaterialId {
			err = errors.New("key material is unchanged")
		}
		return err
	})
	remote.Opens(local.Seal(key, "and back"), "and back")
}
