package console

import (
	"context"
	"errors"
	"net/http"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/study/console/page"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// control sends a request to the control API of the gateway that is serving ctx. A console that is
// mounted elsewhere acts on the cluster's directory directly.
func (c *console) control(ctx context.Context, note func(string, ...any), method, path string, in, out any) error {
	api := controlapi.FromContext(ctx)
	if api == nil {
		cl, err := operate.Open(string(c.dir), c.program, note)
		if err != nil {
			return err
		}
		api = controlapi.Direct(cl)
	}
	api.Note = note
	err := api.Do(ctx, method, path, in, out)
	if e, ok := errors.AsType[*controlapi.Error](err); ok && e.Status < http.StatusInternalServerError {
		return page.BadRequestError(e.Message)
	}
	return err
}

// The page's actions use the methods below. Scenarios use those of the embedded live.Backend, which
// remembers its faults so that it can remove them at the end.

func (lc *liveCluster) Fault(ctx context.Context, f world.Fault) error {
	request := controlapi.NetworkFault{Kind: fault.Kind(f.Kind), A: f.From, B: f.To, OneWay: f.OneWay, Probability: f.P}
	if f.Latency != 0 {
		request.Latency = f.Latency.String()
	}
	return lc.console.control(ctx, lc.note, http.MethodPost, "/faults", request, nil)
}

func (lc *liveCluster) Heal(ctx context.Context, a, b string) error {
	if a == "" && b == "" { // all links; the control API would also remove the rules and start Regions
		return lc.cluster.Heal(ctx, a, b)
	}
	request := controlapi.Heal{Between: []string{a, b}}
	return lc.console.control(ctx, lc.note, http.MethodPost, "/heal", request, nil)
}

func (lc *liveCluster) Act(ctx context.Context, act world.Act, targets ...string) error {
	nodes := controlapi.Nodes{Nodes: targets}
	return lc.console.control(ctx, lc.note, http.MethodPost, "/nodes/"+string(act), nodes, nil)
}
