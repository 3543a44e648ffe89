package gateway

import (
	"context"
	"maps"
	"net/http"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/awsregion"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/api/inject"
	"github.com/meridian-kms/meridian/region/layout"
)

// pool returns a Region's pool, or nil if the gateway does not route to that Region.
func (g *Gateway) pool(region string) *pool {
	if p := g.regions[region]; p != nil {
		return p
	}
	for _, p := range *g.onDemand.Load() {
		if p.region == region {
			return p
		}
	}
	return nil
}

// pools returns the pools of all Regions, in the order of cluster.json.
func (g *Gateway) pools() (all []*pool) {
	for _, r := range g.file.Regions {
		if !r.OnDemand {
			all = append(all, g.regions[r.Name])
		}
	}
	return append(all, *g.onDemand.Load()...)
}

// setOnDemand updates the routing table to include exactly those on-demand Regions in file that
// have finished starting. It returns the connection pools of the Regions that it removed.
func (g *Gateway) setOnDemand(file *layout.Cluster) (removed []*pool) {
	var next []*pool
	for _, r := range file.Regions {
		if !r.OnDemand || !r.Bootstrapped {
			continue
		}
		p := g.pool(r.Name)
		if p == nil {
			p = newPool(r, g.dial, g.localNodes)
		}
		next = append(next, p)
	}
	previous := slices.Clone(*g.onDemand.Swap(&next))
	return slices.DeleteFunc(previous, func(p *pool) bool { return slices.Contains(next, p) })
}

// Reload makes the running gateway read cluster.json now, and waits until it has applied it.
func (g *Gateway) Reload(ctx context.Context) error {
	applied := make(chan struct{})
	select {
	case g.reloads <- applied:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-applied:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// missingRegions returns the AWS Regions that a request needs and that are not running: the one it
// is signed for, and the target of ReplicateKey. port is the Region of the request's port, if any.
func (g *Gateway) missingRegions(e *exchange, port string) []string {
	signed := e.signedRegion
	if signed == "" && g.unsignedRegion != "" && e.op != nil {
		// An unsigned request counts as signed for the Region that will serve it.
		signed = g.regionOfHost(e.r.Host)
		if p, apiErr := g.route(e, port); apiErr == nil {
			signed = p.region
		}
	}
	if (port != "" && port != signed) || g.isSignedForOtherHost(e) {
		return nil // the request will be rejected
	}
	names := []string{signed}
	target := string(e.Fields.ReplicaRegion)
	if e.Operation == "ReplicateKey" && arn.PartitionOf(target) == arn.PartitionOf(signed) {
		names = append(names, target)
	}
	if g.pool(signed) == nil && !awsregion.Exists(signed) {
		return nil // route rejects the request
	}
	return slices.DeleteFunc(names, func(name string) bool { return g.pool(name) != nil || !awsregion.Exists(name) })
}

// startMissingRegions starts the Regions that a request needs. If ok is false, resp is the error
// response for the client.
//
// A Region costs memory, so a running node authenticates the request first. Any node can, because
// all Regions share their credentials. If none responds, the Regions start anyway, so that no Region
// depends on another. They then authenticate later requests, which bounds what a client without
// credentials can start.
func (g *Gateway) startMissingRegions(e *exchange, port string) (resp response, ok bool) {
	if g.startRegions == nil {
		return resp, true
	}
	missing := g.missingRegions(e, port)
	if len(missing) == 0 {
		return resp, true
	}
	ctx := e.r.Context()
	httpserver.ReleaseSlot(ctx)
	resp = g.queryNodes(e, inject.Directive{Authenticate: true}, g.timing.probeTimeout, g.pools()...)
	switch {
	case ctx.Err() != nil:
		return response{}, false
	case resp.Status != http.StatusOK && resp.Status != 0:
		maps.Copy(e.w.Header(), resp.Header)
		return resp, false
	}
	if err := g.startRegions(ctx, missing...); err != nil {
		g.log.Error("cannot start a Region on demand", "regions", missing, "err", err)
		return e.fail(startFailure(missing[0])), false
	}
	return response{}, true
}

// startFailure returns the API error for a Region that could not be started on demand.
func startFailure(region string) *kmsapi.Error {
	return kmsapi.Errorf(kmsapi.KMSInternalException, "Region %s could not be started; see the server's log.", region)
}
