package live

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
	"github.com/meridian-kms/meridian/region/layout"
)

// connectTimeout limits the wait for [Options.ConnectRegions].
const connectTimeout = time.Minute

// Options configures an in-process cluster.
type Options struct {
	Regions []string // nil selects the default Regions
	Nodes   int      // nodes per Region; 0 means 1
	// ConnectRegions connects the Regions at the start instead of on first use. A scenario that checks Raft logs needs
	// that: a leader that is cut off steps down after half a second, which a first connection can use up.
	ConnectRegions bool
	// Console, if not nil, creates the handler that serves the web console on the gateway's port.
	Console func(ctx context.Context, dir layout.Dir, program process.Program) http.Handler
}

// InProcess starts a temporary cluster inside the current process. Close stops and deletes it.
func InProcess(ctx context.Context, o Options) (*Backend, error) {
	config := &inprocess.ServeConfig{Console: o.Console, EagerLinks: o.ConnectRegions}
	config.Regions, config.Nodes = o.Regions, o.Nodes
	if len(o.Regions) == 0 {
		config.Regions = operate.DefaultRegions()
	}
	c, err := inprocess.Serve(ctx, config)
	if err != nil {
		return nil, err
	}
	w := Running(c.Cluster, true)
	w.name, w.cleanup = "inprocess", c.Close
	w.temporary = true
	if o.ConnectRegions {
		if err := w.awaitLinks(ctx); err != nil {
			return nil, errors.Join(err, w.Close())
		}
	}
	return w, nil
}

// awaitLinks waits until the links between the Regions of a new cluster are up.
func (be *Backend) awaitLinks(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if _, err := be.c.Client().AwaitConverged(ctx); err != nil {
		return fmt.Errorf("connect the Regions: %w", err)
	}
	return nil
}
