package backup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestBadDestinationIsAUsageError(t *testing.T) {
	m, _ := newManager(t)
	taken := writeFile(t, filepath.Join(t.TempDir(), "taken"), []byte("precious"))
	before := storedIn(t, filepath.Dir(taken))
	backUp := func(file string) error {
		_, err := m.Backup(t.Context(), file, "")
		return err
	}
	t.Chdir(t.TempDir())
	for want, err := range map[string]error{
		"already exists and was not changed": backUp(taken),
		"such as us-east-1.backup":           backUp(t.TempDir() + "/"),
		"has no bucket name":                 backUp("s3:///backup"),
		"is not a local directory":           m.CopyRing(t.Context(), "s3://bucket/rings"),
	} {
		wantError(t, err, want)
		if !errors.As(err, new(UsageError)) {
			t.Errorf("%v is not a usage error", err)
		}
	}
	wantUnchanged(t, before)
}

// A manual backup is kept if its trial restore cannot run, and set aside if the trial fails.
func TestManualBackupWhoseTrialDoesNotPass(t *testing.T) {
	for name, tc := range map[string]struct {
		ringErr, trialErr error
		logged            []string // nil if the backup fails
	}{
		"no key ring":   {ringErr: errors.New("sealed"), logged: []string{"copy the key ring", "which was not saved", "not verified"}},
		"storage error": {trialErr: &fs.PathError{Err: syscall.EIO}, logged: []string{"not verified", "restores with"}},
		"disk full":     {trialErr: errors.New("pebble: " + syscall.ENOSPC.Error()), logged: []string{"not verified", "restores with"}},
		"bad replay":    {trialErr: errors.New("replay produces another digest")},
	} {
		t.Run(name, func(t *testing.T) {
			m, r := newManager(t)
			var log messages
			m.Logf, r.ringErr = log.logf, tc.ringErr
			m.BeforeStep = func(step string) error {
				if step == "trial restore" {
					return tc.trialErr
				}
				return nil
			}
			file := filepath.Join(t.TempDir(), "backup")
			_, err := m.Backup(t.Context(), file, "")
			log.want(t, tc.logged...)
			kept := tc.logged != nil
			if (err == nil) != kept || exists(file) != kept || exists(file+failedSuffix) == kept {
				t.Errorf("error %v, file kept: %t, set aside: %t", err, exists(file), exists(file+failedSuffix))
			}
		})
	}
}

func TestKeyDeletedDuringBackupIsLogged(t *testing.T) {
	c := newCluster(t, "cluster", "kept", "deleted")
	c.BeforeStep = func(step string) error {
		if step == "write backup" {
			state := c.fake.state
			c.deleteKey("deleted")
			c.fake.state = state
		}
		return nil
	}
	_, err := c.Backup(t.Context(), filepath.Join(t.TempDir(), "backup"), "")
	must(t, err)
	c.log.want(t, "1 key materials were deleted during the backup", "restores with the key ring in")
}

func TestScheduleWithoutRingDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Chdir(t.TempDir())
		m, _ := newManager(t)
		m.Schedule.Keyring = ""
		old := runScheduled(t, m)
		time.Sleep(2 * time.Hour)
		runScheduled(t, m)
		if stray, err := os.ReadDir("."); err != nil || len(stray) > 0 || exists(old.File) {
			t.Errorf("expired backup kept: %t; the working directory has %v (%v)", exists(old.File), stray, err)
		}
	})
}
