package frontdoor

import (
	"context"
	"net/http"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/gate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/httpserver"
)

// gateTimeout is how long a request waits at the gate. It is below the timeouts of the AWS SDKs.
const gateTimeout = 20 * time.Second

// Gate returns the gate at which requests wait while the cluster is reset or seeded.
func (d *Door) Gate() *gate.Gate { return &d.gate }

// followLock applies the lock with which `meridian up` closes the gate.
func (d *Door) followLock() {
	if d.dir != "" {
		d.gate.Follow(d.dir)
	}
}

// awaitGate waits until the gate is open. Otherwise it returns an error that SDKs retry.
func (d *Door) awaitGate(ctx context.Context) *kmsapi.Error {
	if closed, _ := d.gate.State(); !closed {
		return nil
	}
	httpserver.ReleaseSlot(ctx)
	if err := d.gate.AwaitOpen(ctx, gateTimeout); err != nil {
		return kmsapi.Errorf(kmsapi.KMSInternalException, "Nothing was done: %v. Try again.", err)
	}
	return nil
}

// serveReady responds with 200 if every Region has a ready node and the gate is open. The process that
// holds the gate ignores it with the parameter "nodes".
func (d *Door) serveReady(w http.ResponseWriter, r *http.Request) {
	o := d.overview()
	closed, _ := d.gate.State()
	ready := !closed || r.URL.Query().Has("nodes")
	for _, region := range o.Regions {
		ready = ready && len(region.Ready) > 0
	}
	status := http.StatusOK
	if !ready {
		status = http.StatusServiceUnavailable
	}
	writeJSON(w, status, o)
}
