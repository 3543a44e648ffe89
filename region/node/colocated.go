package node

import (
	"bytes"
	"errors"
	"os"
	"sync"
	"sync/atomic"

	"github.com/meridian-kms/meridian/region/layout"
)

// colocated is the set of running nodes, as *Node keys, that have Machine.Colocated set.
var colocated sync.Map

// ReloadColocated makes those nodes of the cluster in dir that run in this process reload cluster.json,
// and waits for them. Unlike the admin API, it needs no TLS handshake per node.
func ReloadColocated(dir layout.Dir) (err error) {
	for key := range colocated.Range {
		if n := key.(*Node); n.config.Layout == dir {
			err = errors.Join(err, n.reloadLayout())
		}
	}
	return err
}

// parsedLayout is a version of cluster.json. Neither field may be modified.
type parsedLayout struct {
	text []byte
	file *layout.Cluster
}

// lastLayout is the version of cluster.json that a node in this process parsed last. The file grows with
// the number of Regions, so one copy per node would cost quadratic time and memory.
var lastLayout atomic.Pointer[parsedLayout]

// readSharedLayout is like layout.ReadCluster, but the caller must not modify the result.
func readSharedLayout(dir layout.Dir) (*layout.Cluster, error) {
	text, err := os.ReadFile(dir.ClusterFile())
	if err != nil {
		return nil, err
	}
	if last := lastLayout.Load(); last != nil && bytes.Equal(last.text, text) {
		return last.file, nil
	}
	file, err := layout.ParseCluster(text)
	if err != nil {
		return nil, err
	}
	lastLayout.Store(&parsedLayout{text, file})
	return file, nil
}
