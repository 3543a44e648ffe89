package operate_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
)

// An agedRegion is a Region whose nodes have keys in tables, in the write-ahead log and on both sides of a
// Raft snapshot.
type agedRegion struct {
	*bubbletest.Cluster
	t           *testing.T
	ciphertexts [][]byte
}

func withAgedRegion(t *testing.T, name string, nodes int, f func(*testing.T, *agedRegion)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r := &agedRegion{t: t}
			r.Cluster = bubbletest.New(t, bubbletest.Options{
				Options: operate.Options{Regions: []string{east}, Nodes: nodes},
				Change:  func(c *node.Config) { c.Snapshots.Threshold, c.Snapshots.Interval = 4, time.Second },
			})
			r.addKey()
			r.addKey()
			time.Sleep(2 * time.Second) // for the snapshot
			r.addKey()
			for _, name := range r.File.Nodes() {
				r.At(name).Keys() // waits until the node has applied them
			}
			f(t, r)
			for _, ciphertext := range r.ciphertexts {
				r.KMS(east).Trying(testkit.ElectionAttempts).Opens(ciphertext, "kept")
			}
		})
	})
}

func (r *agedRegion) addKey() {
	us := r.KMS(east).Trying(testkit.ElectionAttempts)
	r.ciphertexts = append(r.ciphertexts, us.Seal(us.Make(false), "kept"))
}

// change stops nodes, and calls f for the last file that matches pattern in each one's directory.
func (r *agedRegion) change(nodes []string, pattern string, f func(path string) error) {
	must(r.t, r.Stop(r.t.Context(), nodes...))
	for _, name := range nodes {
		paths, _ := filepath.Glob(filepath.Join(string(r.Dir.Node(name)), pattern))
		if len(paths) == 0 {
			r.t.Fatalf("%s has no file %s", name, pattern)
		}
		must(r.t, f(paths[len(paths)-1]))
	}
}

func (r *agedRegion) status() string {
	s, err := r.Client().Status(r.t.Context())
	must(r.t, err)
	return s.Text()
}

// followNext runs the first `next:` line of the status until the Region is healthy.
func (r *agedRegion) followNext() {
	for range 6 {
		status := r.status()
		if strings.Contains(status, "\nnext: eval") {
			return
		}
		if _, rest, found := strings.Cut(status, "\nnext: meridian "); found {
			command, _, _ := strings.Cut(rest, "\n")
			r.t.Logf("%s: %v", command, r.run(command))
		}
		time.Sleep(time.Second)
	}
	r.t.Fatalf("the advice does not repair the Region:\n%s", r.status())
}

func (r *agedRegion) run(command string) error {
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	return runAdvice(ctx, r.Cluster, command)
}

func truncateFile(path string) error { return os.Truncate(path, 10) }

// flipBit returns a function that flips a bit of a file. A negative offset counts from its end.
func flipBit(offset int) func(string) error {
	return func(path string) error {
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		data[(len(data)+offset)%len(data)] ^= 1
		return os.WriteFile(path, data, 0o600)
	}
}

// TestAdviceKeepsKeysAfterDamage damages one file on some nodes, which leaves a complete copy of the keys.
func TestAdviceKeepsKeysAfterDamage(t *testing.T) {
	sizetest.Slow(t)
	for _, size := range []struct{ damaged, nodes int }{{1, 1}, {1, 3}, {3, 3}} {
		t.Run(fmt.Sprintf("%d of %d", size.damaged, size.nodes), func(t *testing.T) {
			if size.nodes > 1 {
				sizetest.Slow(t)
			}
			for _, tc := range []struct {
				name, file string
				damage     func(string) error
			}{
				{"truncated table", "state/*/*.sst", truncateFile},
				{"flipped table", "state/*/*.sst", flipBit(20)},
				{"flipped MANIFEST", "state/*/MANIFEST-*", flipBit(-20)},
				{"truncated write-ahead log", "state/*/*.log", truncateFile},
				{"truncated CURRENT", "state/CURRENT", truncateFile},
				{"lost state", "state", os.RemoveAll},
				{"truncated Raft log", "raft/raft.db", truncateFile},
				{"lost Raft log", "raft", os.RemoveAll},
				{"flipped snapshot", "raft/snapshots/*/state.bin", flipBit(-20)},
				{"flipped cluster ID", "node.json", flipBit(41)},
				{"lost node.json", "node.json", os.Remove},
			} {
				withAgedRegion(t, tc.name, size.nodes, func(_ *testing.T, r *agedRegion) {
					r.change(r.File.Nodes()[:size.damaged], tc.file, tc.damage)
					r.followNext()
				})
			}
		})
	}
	withAgedRegion(t, "only a lagging node has its key ring", 3, func(t *testing.T, r *agedRegion) {
		must(t, r.Stop(t.Context(), east+"/3"))
		r.addKey()
		r.change(r.File.Nodes()[:2], "keystore", truncateFile)
		r.followNext()
	})
}

func TestAdviceKeepsInaccessibleFiles(t *testing.T) {
	sizetest.Slow(t)
	// File modes do not stop root, but a symbolic link to itself does.
	hide := func(path string) error {
		if err := os.Rename(path, path+".hidden"); err != nil {
			return err
		}
		return os.Symlink(path, path)
	}
	unhide := func(path string) error {
		if err := os.Remove(path); err != nil {
			return err
		}
		return os.Rename(path+".hidden", path)
	}
	chmod := func(mode os.FileMode) func(string) error {
		return func(path string) error { return os.Chmod(path, mode) }
	}
	for _, nodes := range []int{1, 3} {
		for _, tc := range []struct {
			file          string
			block, repair func(string) error
		}{
			{"root.key", chmod(0o644), chmod(0o600)},
			{"node.json", hide, unhide},
			{"state", hide, unhide},
			{"raft/raft.db", hide, unhide},
			{"raft/snapshots/*/meta.json", hide, unhide},
		} {
			withAgedRegion(t, fmt.Sprint(filepath.Base(tc.file), " of ", nodes), nodes, func(t *testing.T, r *agedRegion) {
				r.change(r.File.Nodes(), tc.file, tc.block)
				err := r.run("start " + east)
				wantError(t, err, nil, "not accessible")
				advice := err.Error() + r.status()
				givesUp := strings.Contains(advice, "recover-region") || strings.Contains(advice, "replace")
				if givesUp || !strings.Contains(advice, "\nnot accessible: "+east+"/1") {
					t.Errorf("wrong advice:\n%s", advice)
				}
				wantError(t, r.run("recover-region "+east+" --empty"), nil, "may be intact")
				r.change(r.File.Nodes(), tc.file, tc.repair)
				r.followNext()
			})
		}
	}
}

func TestAdviceNamesOwnerOfForeignDirectory(t *testing.T) {
	sizetest.Slow(t)
	const name, owner = east + "/2", east + "/3"
	for _, repair := range []string{"put back", "replace"} {
		withAgedRegion(t, repair, 3, func(t *testing.T, r *agedRegion) {
			must(t, r.Stop(t.Context(), name, owner))
			dir, err := filepath.EvalSymlinks(string(r.Dir.Node(name))) // the simulated machine's disk
			must(t, err)
			own := dir + ".own"
			must(t, os.Rename(dir, own))
			must(t, os.Mkdir(dir, 0o700))
			copyTree(t, string(r.Dir.Node(owner)), dir)
			must(t, r.run("start "+owner))
			wantError(t, r.run("start "+name), nil, "belongs to node "+owner)

			status := r.status()
			fallback := "if this persists: meridian replace " + name + "\n  which loses: the key ring in that directory"
			for _, want := range []string{"belongs to node " + owner, fallback} {
				if !strings.Contains(status, want) {
					t.Errorf("the status lacks %q:\n%s", want, status)
				}
			}
			if strings.Contains(status, "next:") {
				t.Errorf("the status advises a command that would fail or give up the node's files:\n%s", status)
			}

			if repair == "replace" {
				must(t, r.run("replace "+name))
			} else {
				must(t, os.RemoveAll(dir))
				must(t, os.Rename(own, dir))
			}
			r.followNext()
		})
	}
}

func TestAdviceComparesSurvivorWithBackup(t *testing.T) {
	sizetest.Slow(t)
	const survivor = east + "/3"
	for _, tc := range []struct{ lags, runs bool }{{true, true}, {true, false}, {false, true}, {false, false}} {
		withAgedRegion(t, fmt.Sprintf("lags %t runs %t", tc.lags, tc.runs), 3, func(t *testing.T, r *agedRegion) {
			if tc.lags {
				must(t, r.Stop(t.Context(), survivor))
				r.addKey()
			}
			safe := t.TempDir()
			must(t, second(r.Backup(t.Context(), east, filepath.Join(safe, "backup"))))
			must(t, r.BackupRing(east, safe))
			if !tc.lags {
				r.addKey()
				r.At(survivor).Keys()
				must(t, r.Kill(t.Context(), survivor)) // only its Raft log is sure to have the key
			}
			loseDisk(t, r.Cluster, east+"/1")
			loseDisk(t, r.Cluster, east+"/2")
			if tc.runs {
				must(t, r.Start(t.Context(), survivor))
			}
			r.followNext()
		})
	}
}

// backUpAndLoseMajority leaves one node, and a backup that has one more key.
func (r *agedRegion) backUpAndLoseMajority() (file, rings string) {
	must(r.t, r.Stop(r.t.Context(), east+"/3"))
	r.addKey()
	rings = r.t.TempDir()
	file = filepath.Join(rings, "backup")
	must(r.t, second(r.Backup(r.t.Context(), east, file)))
	must(r.t, r.BackupRing(east, rings))
	loseDisk(r.t, r.Cluster, east+"/1")
	loseDisk(r.t, r.Cluster, east+"/2")
	return file, rings
}

func TestRecoveryComparesSurvivorWithBackup(t *testing.T) {
	sizetest.Slow(t)
	withAgedRegion(t, "moved backup", 3, func(t *testing.T, r *agedRegion) {
		file, rings := r.backUpAndLoseMajority()
		must(t, os.Rename(file, file+"-moved"))
		must(t, r.run("recover-region "+east+" --backup "+file+"-moved --keyring "+rings))
	})
	withAgedRegion(t, "ignored backup", 3, func(t *testing.T, r *agedRegion) {
		r.backUpAndLoseMajority()
		var warning string
		r.Note = func(format string, args ...any) {
			if strings.Contains(format, "has more than") {
				warning = fmt.Sprintf(format, args...)
			}
		}
		must(t, r.run("recover-region "+east))
		_, command, found := strings.Cut(warning, "`meridian recover-region")
		if !found {
			t.Fatal("no warning about the backup")
		}
		must(t, r.Stop(t.Context(), r.File.Nodes()...))
		must(t, r.run("recover-region"+strings.TrimSuffix(command, "`")))
	})
}

// A removal, also that of a stand-in node, deletes the node's directory before it updates cluster.json.
func TestAdviceDuringRemoval(t *testing.T) {
	withAgedRegion(t, "one of two", 2, func(t *testing.T, r *agedRegion) {
		before, err := layout.ReadCluster(r.Dir)
		must(t, err)
		must(t, r.run("remove "+east+"/1"))
		must(t, layout.WriteFile(r.Dir.ClusterFile(), before, 0o644))
		if status := r.status(); strings.Contains(status, "recover-region") {
			t.Errorf("the Region has its quorum, but:\n%s", status)
		}
	})
}

func TestVerifyFindsShreddedKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name = east + "/1"
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: 1}})
		key, early := c.KMS(east).Make(false), t.TempDir()
		dir := c.Dir.Node(name)
		must(t, c.Stop(t.Context(), name))
		for _, store := range []string{dir.State(), dir.Raft()} {
			must(t, os.CopyFS(filepath.Join(early, filepath.Base(store)), os.DirFS(store)))
		}
		must(t, c.Start(t.Context(), name))
		destroyKey(t, c, east, key)
		must(t, c.Stop(t.Context(), name))
		rollBack := func(store string) {
			must(t, os.RemoveAll(store))
			must(t, os.CopyFS(store, os.DirFS(filepath.Join(early, filepath.Base(store)))))
		}
		wantOK := func(want bool) {
			t.Helper()
			v, err := c.Client().Verify(t.Context())
			must(t, err)
			if v.OK != want || strings.Contains(v.Text(), "cannot decrypt 1 of 1") == want {
				t.Errorf("want ok=%t, got:\n%s", want, v.Text())
			}
		}
		rollBack(dir.State()) // as after a crash: the Raft log still has the deletion
		wantOK(true)
		rollBack(dir.Raft())
		must(t, os.RemoveAll(c.Dir.Watermarks())) // or the node would not start
		wantOK(false)
		must(t, c.Start(t.Context(), name))
		time.Sleep(10 * time.Second) // for the new leader's first records
		wantOK(false)
	})
}

// A saved key ring also decrypts the keys that were created after it, but only until the next recovery.
func TestAdviceUsesSavedKeyRing(t *testing.T) {
	withAgedRegion(t, "only node", 1, func(t *testing.T, r *agedRegion) {
		safe := t.TempDir()
		must(t, second(r.Backup(t.Context(), east, filepath.Join(safe, "backup"))))
		must(t, r.BackupRing(east, safe))
		r.addKey()
		r.change(r.File.Nodes(), "keystore", truncateFile)
		r.followNext()

		ring := r.Dir.Node(east + "/1").Keystore()
		r.change(r.File.Nodes(), "keystore", func(string) error { return os.Rename(ring, ring+".hidden") })
		wantError(t, r.run("start "+east), nil, "key ring")
		if status := r.status(); !strings.Contains(status, " --backup ") {
			t.Errorf("the saved key ring is of an earlier life, but:\n%s", status)
		}
		must(t, os.Rename(ring+".hidden", ring))
		r.followNext()
	})
}

func TestRecoveryUsesExportedKeyRing(t *testing.T) {
	withAgedRegion(t, "only node", 1, func(t *testing.T, r *agedRegion) {
		saved, ring := filepath.Join(t.TempDir(), "backup"), r.exportRing()
		must(t, second(r.Backup(t.Context(), east, saved)))
		r.addKey()
		r.change(r.File.Nodes(), "keystore", truncateFile)
		command := "recover-region " + east + " --accept-data-loss --keyring " + ring
		wantError(t, r.run(command+" --backup "+saved), nil, "`meridian "+command+"` recovers from that node")
		wantError(t, r.run(command+"-mistyped"), nil, "check its path")
		must(t, r.run(command))
		r.followNext()

		own := r.Dir.Node(east + "/1").Keystore()
		r.change(r.File.Nodes(), "keystore", func(string) error { return os.Rename(own, own+".hidden") })
		wantError(t, r.run(command), nil, "no node of") // the exported ring is of an earlier life by now
		must(t, os.Rename(own+".hidden", own))
		r.followNext()
	})
}

func (r *agedRegion) exportRing() (file string) {
	file = filepath.Join(r.t.TempDir(), "ring")
	var exported strings.Builder
	must(r.t, r.ExportRing(r.t.Context(), east, &exported))
	must(r.t, os.WriteFile(file, []byte(exported.String()), 0o600))
	return file
}

func TestCompleteBackupReplacesDamagedNode(t *testing.T) {
	for _, tc := range []struct {
		file  string
		until []string
	}{{"keystore", nil}, {"raft/raft.db", []string{"2100-01-01T00:00:00Z"}}} {
		withAgedRegion(t, filepath.Base(tc.file), 1, func(t *testing.T, r *agedRegion) {
			saved := filepath.Join(t.TempDir(), "backup")
			must(t, second(r.Backup(t.Context(), east, saved)))
			from := operate.RecoverOptions{Backup: saved, Keys: []string{r.exportRing()}, Until: tc.until}
			r.change(r.File.Nodes(), tc.file, truncateFile)
			must(t, second(r.RecoverRegion(t.Context(), east, from)))
		})
	}
}

func TestBackupDoesNotUndoCancelledDeletion(t *testing.T) {
	withAgedRegion(t, "only node", 1, func(t *testing.T, r *agedRegion) {
		us, saved := r.KMS(east), filepath.Join(t.TempDir(), "backup")
		key := us.Make(false)
		must(t, second(us.ScheduleKeyDeletion(t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: &key})))
		must(t, second(r.Backup(t.Context(), east, saved)))
		must(t, second(us.CancelKeyDeletion(t.Context(), &kms.CancelKeyDeletionInput{KeyId: &key})))
		command := "recover-region " + east + " --accept-data-loss --keyring " + r.exportRing()
		r.change(r.File.Nodes(), "keystore", truncateFile)
		wantError(t, r.run(command+" --backup "+saved), nil, "recovers from that node")
		must(t, r.run(command))
	})
}

// A copy of the data directory shreds keys that the original still has.
func TestRecoveryMergesNamedKeyRings(t *testing.T) {
	withAgedRegion(t, "only node", 1, func(t *testing.T, r *agedRegion) {
		own, original := r.exportRing(), filepath.Join(t.TempDir(), "node")
		key := r.KMS(east).Make(false)
		r.ciphertexts = append(r.ciphertexts, r.KMS(east).Seal(key, "kept"))
		r.change(r.File.Nodes(), ".", func(dir string) error { return os.CopyFS(original, os.DirFS(dir)) })
		must(t, r.Start(t.Context(), east+"/1"))
		destroyKey(t, r.Cluster, east, key)
		ofCopy := r.exportRing()
		for _, store := range []string{"state", "raft"} {
			r.change(r.File.Nodes(), store, func(dir string) error {
				must(t, os.RemoveAll(dir))
				return os.CopyFS(dir, os.DirFS(filepath.Join(original, store)))
			})
		}
		r.change(r.File.Nodes(), "keystore", truncateFile)
		must(t, second(r.RecoverRegion(t.Context(), east, operate.RecoverOptions{Keys: []string{ofCopy, own}})))
	})
}

func TestAdviceWaitsForUnmountedBackup(t *testing.T) {
	withAgedRegion(t, "only node", 1, func(t *testing.T, r *agedRegion) {
		backups, rings := t.TempDir(), t.TempDir()
		must(t, second(r.Backup(t.Context(), east, filepath.Join(backups, "backup"))))
		must(t, r.BackupRing(east, rings))
		loseDisk(t, r.Cluster, east+"/1")
		wantMount := func(dir string) {
			t.Helper()
			status := r.status()
			if strings.Contains(status, "\nnext:") || !strings.Contains(status, "First mount "+dir) {
				t.Errorf("%s is not mounted, but:\n%s", dir, status)
			}
		}
		for _, dir := range []string{backups, rings} {
			must(t, os.Rename(dir, dir+".disk"))
			wantMount(dir)
			must(t, os.Mkdir(dir, 0o700)) // an empty mount point
			wantMount(dir)
			must(t, os.Remove(dir))
			must(t, os.Rename(dir+".disk", dir))
		}
		r.followNext()
	})
}
