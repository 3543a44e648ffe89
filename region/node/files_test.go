package node

import "testing"

func TestFilesAPIServesOnlyListedPaths(t *testing.T) {
	admin := &adminAPI{config: &Config{Dir: "node"}}
	for path, want := range map[string]bool{
		"log":                             true,
		"heads.jsonl.old":                 true,
		"audit/00000001.jsonl":            true,
		checkpointPrefix + "1/MANIFEST":   true,
		"root.key":                        false,
		"../2/log":                        false,
		"audit/../root.key":               false,
		checkpointPrefix + "1/../raft/db": false,
	} {
		if got := admin.readable(path); got != want {
			t.Errorf("readable(%q) = %t", path, got)
		}
	}
}
