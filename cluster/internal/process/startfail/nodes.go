package startfail

import (
	"os"
	"path/filepath"

	"github.com/meridian-kms/meridian/region/layout"
)

// nodesFile lists the nodes whose processes the supervisor could not create. Such a node leaves no PID file or log,
// and its own directory may be the cause.
type nodesFile struct {
	Format int               `json:"format"`
	Causes map[string]string `json:"causes"` // by node name
}

func nodesPath(d layout.Dir) string { return filepath.Join(string(d), "failed-nodes.json") }

// RecordNodes records why the supervisor could not create the processes of some nodes.
func RecordNodes(d layout.Dir, causes map[string]string) {
	_ = layout.WriteFile(nodesPath(d), nodesFile{Format: layout.Format, Causes: causes}, 0o644)
}

// NodeCause returns the recorded cause for a node, or "" if there is none.
func NodeCause(d layout.Dir, name string) string {
	var f nodesFile
	if err := layout.ReadFile(nodesPath(d), &f); err != nil {
		return ""
	}
	return f.Causes[name]
}

// ClearNodes removes the record of an earlier supervisor.
func ClearNodes(d layout.Dir) { _ = os.Remove(nodesPath(d)) }
