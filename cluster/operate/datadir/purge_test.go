package datadir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/region/layout"
)

func TestPurgeWithInvalidClusterFile(t *testing.T) {
	const node = `{"format": 9, "clusterId": "c", "region": "us-east-1"}`
	for _, tc := range []struct {
		name, clusterFile, otherFile, otherText string
		purged                                  bool
	}{
		{"another program's file", `{"name": "staging"}`, "roles/web/node.json", node, false},
		{"another program's nodes", `{"name": "staging"}`, "nodes/1/node.json", node, false},
		{"its nodes by Region", `{"name": "staging"}`, "us-east-1/1/node.json", `{"region": "us-east-1"}`, false},
		{"not JSON", "{{ template }}", "notes.txt", "", false},
		{"damaged cluster", "", "us-east-1/1/node.json", node, true},
		{"newer release", `{"format": 9}`, "us-east-1/12/node.json", node, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			d := layout.Dir(t.TempDir())
			other := filepath.Join(string(d), tc.otherFile)
			must(t, os.MkdirAll(filepath.Dir(other), 0o700))
			must(t, os.WriteFile(other, []byte(tc.otherText), 0o600))
			must(t, os.WriteFile(d.ClusterFile(), []byte(tc.clusterFile), 0o600))

			if _, err := Purge(d); (err == nil) != tc.purged {
				t.Errorf("Purge returned %v, want success: %t", err, tc.purged)
			}
			if deleted := !Exists(other); deleted != tc.purged {
				t.Errorf("%s was deleted: %t, want %t", tc.otherFile, deleted, tc.purged)
			}
		})
	}
}

func TestPurgeLeavesUsersFiles(t *testing.T) {
	const (
		own = "cluster.json .cluster.json-123 backups.us-east-1.json eu-west-1/1/raft/raft.db us-east-1/1/root.key " +
			"us-east-1/2.lost-20270105T090000.000Z/keystore us-east-1.lost-20270105T090000.000Z/1/state/000001.sst " +
			"us-east-1/2.lost-20270105T090000.000Z/materials.29b4.imports .trial-7/state/000001.sst " +
			"us-east-1/2.lost-20270105T090000.000Z/cluster.json " +
			"archive/us-east-1/00000000000000000001-00000000000000000002-ab-cd.gz"
		users = ".gitignore archive/notes.txt backups/us.backup cluster.json.bak us-east-1/1/notes.txt " +
			"us-east-1/1.bak/root.key us-east-1/notes.txt"
	)
	d := layout.Dir(t.TempDir())
	writeFiles(t, d, own+" "+users+" .gitkeep")
	const node = `{"clusterId": "c", "region": "us-east-1"}`
	must(t, os.WriteFile(d.Node("us-east-1/1").NodeFile(), []byte(node), 0o600))

	left, err := Purge(d)
	must(t, err)
	listed := strings.NewReplacer("/us.backup", "", "/root.key", "").Replace(users) // a directory stands for its files
	if diff := cmp.Diff(strings.Fields(listed), left); diff != "" {
		t.Errorf("what Purge left (-want +got):\n%s", diff)
	}
	for name := range strings.FieldsSeq(own + " " + users) {
		want := strings.Contains(" "+users+" ", " "+name+" ")
		if got := Exists(filepath.Join(string(d), name)); got != want {
			t.Errorf("%s exists: %t, want %t", name, got, want)
		}
	}
}

func TestWhatPurgeLeavesStaysIgnored(t *testing.T) {
	for _, users := range []string{"", "safe/root.key"} {
		d := layout.Dir(t.TempDir())
		writeFiles(t, d, "cluster.json us-east-1/1/root.key "+users)
		const node = `{"clusterId": "c", "region": "us-east-1"}`
		must(t, os.WriteFile(d.Node("us-east-1/1").NodeFile(), []byte(node), 0o600))
		ignore := filepath.Join(string(d), ignoreFile)
		must(t, os.WriteFile(ignore, []byte(ignoreAll), 0o600))

		_, err := Purge(d)
		must(t, err)
		if got, want := Exists(ignore), users != ""; got != want {
			t.Errorf("beside %q, the ignore file exists: %t, want %t", users, got, want)
		}
	}
}
