package operate_test

import (
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/backup/settings"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
	"github.com/meridian-kms/meridian/replication"
)

// manySettings returns options that change every setting that needs no certificate or key provider.
func manySettings(t *testing.T) operate.Options {
	return operate.Options{
		Regions:     []string{east},
		Nodes:       1,
		Port:        5000,
		Consistency: "strong",
		Throttle:    []byte("base: aws\n"),
		Identity:    &operate.Identity{Path: "identity.yaml", Text: []byte("shares: []\n")},
		Decisions:   operate.Decisions{Authorization: "soft", Explain: new(true), GrantDelay: "1s", DropIn: new(true)},
		Logging:     operate.Logging{LogFormat: "json", LogLevel: "warn"},
		Access:      operate.Access{Listen: new("localhost"), PublicCredentials: new(true)},
		Retention:   operate.Retention{KeepEvents: "90d"},
		Schedule:    operate.Schedule{BackupTo: t.TempDir(), BackupKeyring: t.TempDir()},
	}
}

func prepareOnly(t *testing.T, dir string, o operate.Options) *operate.Cluster {
	t.Helper()
	c, err := operate.Prepare(dir, o, process.Program{Network: memnet.New().Host()}, t.Logf)
	must(t, err)
	return c
}

// storedSettings returns the value of each setting that is set in a data directory.
func storedSettings(t *testing.T, dir layout.Dir) map[string]any {
	file, err := layout.ReadCluster(dir)
	must(t, err)
	values := map[string]any{}
	for _, s := range settings.Fields() {
		if v := reflect.ValueOf(*file).FieldByName(s.Name); !v.IsZero() {
			values[s.Name] = v.Interface()
		}
	}
	for _, s := range settings.Files() {
		if text, err := os.ReadFile(filepath.Join(string(dir), s.Name)); err == nil {
			values[s.Name] = string(text)
		}
	}
	return values
}

// TestSettingsFollowTheirTable restarts, copies and restores a cluster.
func TestSettingsFollowTheirTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := manySettings(t)
		o.Listen = nil            // the simulated network has no host names
		o.PublicCredentials = nil // a restore drops it if there was an identity file
		o.StaleReads.Allow = true
		o.Fixed = layout.Fixed{Clock: new(time.Now().AddDate(1, 0, 0)), IDs: "seed"}
		c := bubbletest.New(t, bubbletest.Options{Options: o})
		must(t, c.UpdateReplicationSettings(t.Context(), func(*replication.Settings) {}))
		c.KMS(east).Make(false)
		file := backUpNow(t, c)
		must(t, c.Close())
		before := storedSettings(t, c.Dir)

		check := func(event string, c *operate.Cluster, effect func(settings.Setting) settings.Effect) {
			after := storedSettings(t, c.Dir)
			for _, s := range slices.Concat(settings.Fields(), settings.Files()) {
				was, is := before[s.Name], after[s.Name]
				kept := effect(s) == settings.Keep || effect(s) == settings.KeepIfUsable
				if (kept && !reflect.DeepEqual(was, is)) || (effect(s) == settings.Reset && is != nil) {
					t.Errorf("a %s changes %s from %v to %v, but its effect is %d", event, s.Name, was, is, effect(s))
				}
			}
		}
		copied := (&backupSearch{t: t, searchCluster: &searchCluster{c: c}}).copyData()
		check("copy", prepareOnly(t, copied, operate.Options{}), func(s settings.Setting) settings.Effect { return s.Copy })
		restarted := prepareOnly(t, string(c.Dir), operate.Options{})
		check("restart", restarted, func(s settings.Setting) settings.Effect { return s.Restart })
		from := operate.RestoreOptions{Backups: []string{file}, Keys: []string{o.BackupKeyring}}
		restored, _, err := operate.Restore(t.Context(), t.TempDir(), from, restarted.Program, t.Logf)
		must(t, err)
		check("restore", restored, func(s settings.Setting) settings.Effect { return s.Restore })
		if ahead := time.Duration(restored.File.ClockOffsetSeconds) * time.Second; ahead < 364*24*time.Hour {
			t.Errorf("the restored clock is %v ahead, so it stands still until it reaches the fixed one", ahead)
		}
	})
}

func TestRestoreKeepsShares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rings := t.TempDir()
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{
			Regions: []string{east}, Nodes: 1, Schedule: operate.Schedule{BackupTo: t.TempDir(), BackupKeyring: rings},
		}})
		key, err := c.KMS(east).Describe(c.KMS(east).Make(false))
		must(t, err)
		must(t, second(c.ChangeShares(t.Context(), func([]identity.Share) ([]identity.Share, error) {
			return []identity.Share{{Keys: []string{*key.Arn}, Principals: []string{"444455556666"}}}, nil
		})))
		want, err := c.Shares()
		must(t, err)
		restored, _ := restoreElsewhere(t, rings, backUpNow(t, c))
		if got, err := restored.Shares(); err != nil || len(got) != 1 || !reflect.DeepEqual(got, want) {
			t.Errorf("the restored cluster has the shares %+v (%v), want %+v", got, err, want)
		}
	})
}

func TestRevert(t *testing.T) {
	plain := operate.Options{Regions: []string{east}, Nodes: 1}
	t.Run("an existing cluster", func(t *testing.T) {
		o := plain
		o.Throttle = []byte("base: aws # the first\n")
		c := prepareOnly(t, t.TempDir(), o)
		want := storedSettings(t, c.Dir)
		c = prepareOnly(t, string(c.Dir), manySettings(t))
		must(t, c.UpdateReplicationSettings(t.Context(), func(*replication.Settings) {}))
		must(t, c.Revert(t.Context()))
		if got := storedSettings(t, c.Dir); !reflect.DeepEqual(got, want) {
			t.Errorf("the settings are\n%v, want\n%v", got, want)
		}
	})
	t.Run("a new cluster", func(t *testing.T) {
		c := prepareOnly(t, t.TempDir(), manySettings(t))
		must(t, c.Revert(t.Context()))
		got := slices.Sorted(maps.Keys(storedSettings(t, c.Dir)))
		want := slices.Sorted(maps.Keys(storedSettings(t, prepareOnly(t, t.TempDir(), plain).Dir)))
		if !slices.Equal(got, want) {
			t.Errorf("the settings are %q, want %q", got, want)
		}
	})
}

func TestUnusableLocationIsRejected(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(file, nil, 0o600))
	for _, o := range []operate.Options{
		{Schedule: operate.Schedule{BackupTo: "s3://"}},
		{Schedule: operate.Schedule{BackupTo: "s3:///prefix"}},
		{Schedule: operate.Schedule{BackupTo: file}},
		{Schedule: operate.Schedule{BackupTo: t.TempDir(), BackupKeyring: filepath.Join(file, "rings")}},
		{Retention: operate.Retention{Archive: "s3://"}},
	} {
		_, err := operate.Prepare(t.TempDir(), o, process.Program{Network: memnet.New().Host()}, t.Logf)
		wantError(t, err, operate.ErrUsage)
	}
}
