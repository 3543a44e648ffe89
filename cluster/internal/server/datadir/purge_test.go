package datadir

import (
	"os"
	"path/filepath"
	"testing"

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

			if err := Purge(d); (err == nil) != tc.purged {
				t.Errorf("Purge returned %v, want success: %t", err, tc.purged)
			}
			if deleted := !Exists(other); deleted != tc.purged {
				t.Errorf("%s was deleted: %t, want %t", tc.otherFile, deleted, tc.purged)
			}
		})
	}
}
