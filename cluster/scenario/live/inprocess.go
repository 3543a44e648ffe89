package live

import (
	"context"
	"log/slog"
	"net/http"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/inprocess"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
)

// Options configures an in-process cluster.
type Options struct {
	Regions []string // nil selects the default Regions
	Nodes   int      // nodes per Region; 0 means 1
	// Console, if not nil, creates the handler that serves the web console on the front door's
	// port.
	Console func(ctx context.Context, dir layout.Dir, program process.Program) http.Handler
}

// InProcess starts a temporary cluster inside the current process. Close stops and deletes it.
func InProcess(ctx context.Context, o Options) (*World, error) {
	prepare := func(dir string) (*cluster.Cluster, error) {
		opts := cluster.Options{Regions: o.Regions, Nodes: max(o.Nodes, 1), AnyPort: true}
		return cluster.Prepare(dir, opts, process.Program{}, func(string, ...any) {})
	}
	silent := slog.New(slog.DiscardHandler)
	c, err := inprocess.Start(ctx, prepare, inprocess.Options{
		Console: o.Console,
		Log:     func(*layout.Cluster) *slog.Logger { return silent },
		Run: func(ctx context.Context, dir layout.Dir, name string, log *slog.Logger) error {
			return node.Run(ctx, dir, name, node.Options{Logger: log})
		},
	})
	if err != nil {
		return nil, err
	}
	w := Running(c.Cluster, true)
	w.name, w.cleanup = "inprocess", c.Close
	return w, nil
}
