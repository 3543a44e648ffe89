package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/node/rebirth"
)

// TestRestoreChoosesRing has a backup and a key ring of each life. Lives 2 and 3 both start from life
// 1, but life 2 from before the key "first" was created. Life 4 starts empty.
func TestRestoreChoosesRing(t *testing.T) {
	c := newCluster(t, "cluster", "common")
	early := c.dump()
	c.create("first")
	backup1, ring1 := c.dump(), c.copyRing()
	c.deleteKey("common")
	shredded1 := c.copyRing()
	c.recoverFrom(early, ring1)
	c.create("second")
	backup2, ring2 := c.dump(), c.copyRing()
	c.recoverFrom(backup1, ring1)
	c.create("third")
	backup3, ring3 := c.dump(), c.copyRing()
	c.recoverEmpty()
	c.create("fourth")
	backup4 := c.dump()

	for name, tc := range map[string]struct {
		backup  string
		rings   []string
		partial bool
		chosen  string // empty if the restore fails
		lost    []string
	}{
		"own life before a later one":    {backup1, []string{ring3, ring1}, false, ring1, nil},
		"own life before an earlier one": {backup2, []string{ring1, ring2}, false, ring2, nil},
		"deleted in its own life":        {backup1, []string{ring3, shredded1}, false, ring3, nil},
		"later life without a key":       {backup1, []string{ring2}, false, ring2, []string{"first"}},
		"later life with the most keys":  {backup1, []string{ring2, ring3}, false, ring3, nil},
		"earlier life":                   {backup3, []string{ring1, ring2}, false, "", []string{"third"}},
		"earlier life, partial":          {backup3, []string{ring1, ring2}, true, ring1, []string{"third"}},
		"unrelated ring":                 {backup4, []string{ring3}, true, "", nil},
	} {
		t.Run(name, func(t *testing.T) {
			rings := NewRings(t.Context(), tc.rings)
			rings.Partial = tc.partial
			r, snapshot, err := tryRestore(t, tc.backup, rings, "restored")
			if tc.chosen == "" {
				wantError(t, err, tc.backup)
				suggestsPartial := strings.Contains(err.Error(), "--partial")
				if !errors.Is(err, rebirth.ErrWrongRing) || suggestsPartial == tc.partial {
					t.Errorf("got %v, want ErrWrongRing, which suggests --partial only if that would help", err)
				}
				if got := keyNames(strings.Split(err.Error(), "\n  ")[1:]); !slices.Equal(got, tc.lost) {
					t.Errorf("the error lists the keys %q, want %q", got, tc.lost)
				}
				return
			}
			must(t, err)
			if lost := keyNames(r.Survey.LostKeys); r.Keyring != tc.chosen || !slices.Equal(lost, tc.lost) {
				t.Errorf("used %s and lost %q, want %s and %q", r.Keyring, lost, tc.chosen, tc.lost)
			}
			state, err := loadInventory(t.Context(), snapshot)
			must(t, err)
			left, err := os.ReadDir(filepath.Dir(snapshot))
			must(t, err)
			if len(state.materials) != r.Unwrapped || len(left) != 1 {
				t.Errorf("wrote %v with %d materials, want one file with %d", left, len(state.materials), r.Unwrapped)
			}
		})
	}
}

func TestReportShortensLongLists(t *testing.T) {
	var refs []keyengine.Ref
	for i := 22; i > 0; i-- { // unsorted, and each key has lost two materials
		ref := keyengine.Ref{Account: "1", KeyID: fmt.Sprintf("%02d", i)}
		refs = append(refs, ref, ref)
	}
	if text := ListKeys(KeyARNs(east, refs)); !strings.HasSuffix(text, "key/19\n  arn:aws:kms:us-east-1:1:key/20\n  and 2 more") {
		t.Errorf("the list is %s", text)
	}
}

// A ring that still has its master key cannot be merged with another copy, so the restore must try both.
func TestRestoreTriesRingWithMasterKey(t *testing.T) {
	m, r := newManager(t)
	withMaster := t.TempDir()
	must(t, m.CopyRing(t.Context(), withMaster))
	c := stoppedCluster(t, "cluster")
	c.start(r.state, r.ring)
	c.create("kept", "deleted")
	file := c.dump()
	c.deleteKey("deleted")
	restored, _, err := tryRestore(t, file, NewRings(t.Context(), []string{c.copyRing(), withMaster}), "drill")
	if must(t, err); len(restored.Lost) > 0 {
		t.Errorf("lost %q, which one of the rings decrypts", keyNames(restored.Survey.LostKeys))
	}
}

func TestDirectoryWithoutItsKeyRingIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newManager(t)
		for range 3 {
			runScheduled(t, m)
		}
		var log messages
		_, _, err := NewRings(t.Context(), nil).Select(m.Schedule.To, Selection{Logf: log.logf})
		wantError(t, err, "with --keyring")
		log.want(t)
		_, _, err = NewRings(t.Context(), []string{t.TempDir()}).Select(m.Schedule.To, Selection{Logf: log.logf})
		wantError(t, err, "with --keyring")
		log.want(t, "skipping")
	})
}
