package live

import (
	"context"
	"net/http"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/internal/server/embedded"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/region/layout"
)

// Options configures an in-process cluster.
type Options struct {
	Regions []string // nil selects the default Regions
	Nodes   int      // nodes per Region; 0 means 1
	// Console, if not nil, creates the handler that serves the web console on the gateway's port.
	Console func(ctx context.Context, dir layout.Dir, program process.Program) http.Handler
}

// InProcess starts a temporary cluster inside the current process. Close stops and deletes it.
func InProcess(ctx context.Context, o Options) (*World, error) {
	config := &embedded.Config{Console: o.Console}
	config.Regions, config.Nodes = o.Regions, o.Nodes
	if len(o.Regions) == 0 {
		config.Regions = cluster.DefaultRegions()
	}
	c, err := embedded.Start(ctx, config)
	if err != nil {
		return nil, err
	}
	w := Running(c.Cluster, true)
	w.name, w.cleanup = "inprocess", c.Close
	return w, nil
}
