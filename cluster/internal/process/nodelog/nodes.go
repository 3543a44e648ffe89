package nodelog

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/region/layout"
)

// A formerDir is a node's directory that a replacement, a recovery or a removal has moved aside.
type formerDir struct {
	name  string // relative to the data directory
	node  string
	moved time.Time // rounded down to a millisecond
}

var formerName = regexp.MustCompile(`^(.+)\.(?:lost|removed)-(.+)$`)

func formerDirs(dir layout.Dir) (dirs []formerDir) {
	names, _ := fs.Glob(os.DirFS(string(dir)), "*/*.*-*") // fails only on a malformed pattern
	for _, name := range names {
		parts := formerName.FindStringSubmatch(name)
		if parts == nil {
			continue
		}
		if moved, err := time.Parse("20060102T150405.000Z", parts[2]); err == nil {
			dirs = append(dirs, formerDir{name: name, node: parts[1], moved: moved})
		}
	}
	return dirs
}

// dirsOf returns a node's former directories, and then its current one.
func dirsOf(dir layout.Dir, node string) (dirs []layout.NodeDir) {
	for _, former := range formerDirs(dir) {
		if former.node == node {
			dirs = append(dirs, dir.Node(former.name))
		}
	}
	return append(dirs, dir.Node(node))
}

// Nodes returns the nodes that the cluster has had since the given time: those with a log in dir, and those with a log
// that was deleted or is on another machine. A replaced node can be both. faults is the cluster's history of faults.
func Nodes(dir layout.Dir, file *layout.Cluster, faults faultlog.History, since time.Time) (here, missing []string) {
	here = file.LocalNodes()
	missing = slices.DeleteFunc(file.Nodes(), func(node string) bool { return slices.Contains(here, node) })

	kept := map[string]int{} // the number of former directories, by node
	for _, former := range formerDirs(dir) {
		if !former.moved.Before(since.Truncate(time.Millisecond)) {
			here = append(here, former.node)
			kept[former.node]++
		}
	}
	for _, e := range faults.Since(since).Entries {
		node := e.A
		left := e.Kind == faultlog.Membership && strings.HasPrefix(e.Text, node+" is ") // removed or replaced
		if !left || e.Error != "" {
			continue
		}
		kept[node]--
		if kept[node] < 0 {
			missing = append(missing, node)
		}
	}

	slices.Sort(here)
	slices.Sort(missing)
	return slices.Compact(here), slices.Compact(missing)
}
