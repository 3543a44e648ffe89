package gateway

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/awsregion"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/api/sts"
)

// route returns the node pool of a request's Region. It takes the Region from, in order of precedence, the port
// (portRegion is empty for the shared one), the SigV4 credential scope and the host name. If none of them
// names a Region, the request's signature is missing or malformed, and it gets a default Region or an error.
// A path that names a node overrides all of that.
//
// As at AWS, a signature must be for the Region in the host name. In drop-in mode it need not, because LocalStack's
// clients use one such URL for all Regions.
func (g *Gateway) route(e *exchange, portRegion string) (*pool, *kmsapi.Error) {
	r := e.r
	if path := r.Header.Get(sigv4.SignedPathHeader); path != "" { // only servePinned sets it
		return g.routePinned(e, path)
	}
	host := g.regionOfHost(r.Host)
	if g.isSignedForOtherHost(e) {
		return nil, kmsapi.Errorf(kmsapi.InvalidSignatureException,
			"Credential should be scoped to a valid region, not %.64q: the host name is for %s.", e.signedRegion, host)
	}
	if region := cmp.Or(portRegion, e.signedRegion); region != "" {
		return g.poolForRequest(e, region)
	}
	acceptsUnsigned := g.unsignedRegion != ""
	switch {
	case g.pool(host) != nil:
		return g.poolForRequest(e, host)
	case sts.Matches(r): // AssumeRoleWithWebIdentity is unsigned, and any Region can serve it
		return g.anyReadyPool(r.Context(), g.unsignedRegion), nil
	case acceptsUnsigned && host != "": // another Region must not stand in, because this one may run later
		return g.poolForRequest(e, host)
	case acceptsUnsigned && slices.Contains(g.file.Names(), g.unsignedRegion):
		return g.poolForRequest(e, g.unsignedRegion)
	case !acceptsUnsigned && !hasSignature(r):
		return nil, kmsapi.Errorf(kmsapi.MissingAuthenticationTokenException, "Missing Authentication Token")
	}
	// Either the cluster lacks the Region configured for unsigned requests, or the signature is malformed, for
	// which any node returns the proper error.
	return g.poolForRequest(e, g.file.Regions[0].Name)
}

// poolForRequest returns the node pool of the Region that a request is for, or the API error for a Region that
// is not running.
func (g *Gateway) poolForRequest(e *exchange, region string) (*pool, *kmsapi.Error) {
	if p := g.pool(region); p != nil {
		return p, nil
	}
	if e.forSTS && region == sts.GlobalRegion {
		// Clients of the global STS endpoint sign for a fixed Region, which the cluster may lack.
		const noPreference = ""
		return g.anyReadyPool(e.r.Context(), noPreference), nil
	}
	startsOnDemand := g.startRegions != nil // any AWS Region is started when a request first needs it
	if startsOnDemand && awsregion.Exists(region) {
		// The Region was started before routing, so a reset of the cluster must have removed it since. The
		// client's retry starts it again.
		return nil, kmsapi.Errorf(kmsapi.KMSInternalException, "A reset removed Region %s. The request can be retried.",
			region)
	}
	served := strings.Join(g.file.Names(), ", ")
	if startsOnDemand {
		served = "every AWS Region, such as us-east-1"
	}
	return nil, kmsapi.Errorf(kmsapi.InvalidSignatureException,
		"Credential should be scoped to a valid region, not %.64q: this cluster serves %s.", region, served)
}

// anyReadyPool selects a Region for a request that every Region can serve: preferred if it is ready,
// or else the first that is. It probes the nodes, because one may have stopped since the last probe.
func (g *Gateway) anyReadyPool(ctx context.Context, preferred string) *pool {
	pools := g.pools()
	if p := g.pool(preferred); p != nil {
		pools = slices.Insert(pools, 0, p)
	}
	for _, p := range pools {
		if slices.ContainsFunc(p.nodes(), func(b *backend) bool { return b.ready.Load() && g.isReady(ctx, b) }) {
			return p
		}
	}
	return pools[0]
}

// hasSignature reports whether the request carries a signature, valid or not.
func hasSignature(r *http.Request) bool {
	hasHeader := strings.Join(r.Header.Values("Authorization"), "") != ""
	return hasHeader || strings.Contains(r.URL.RawQuery, "X-Amz-Signature=")
}

// isSignedForOtherHost reports whether a request must be rejected because its signature and its host name are for
// different Regions.
func (g *Gateway) isSignedForOtherHost(e *exchange) bool {
	if g.file.DropIn || e.signedRegion == "" || (e.forSTS && e.signedRegion == sts.GlobalRegion) {
		return false
	}
	host := g.regionOfHost(e.r.Host)
	return host != "" && host != e.signedRegion
}

// regionOfHost returns the Region of AWS or of this cluster that a host name is for. It returns "" for any other name,
// such as kms.example.com.
func (g *Gateway) regionOfHost(host string) string {
	region := hostRegion(host)
	if region == "" || (!awsregion.Exists(region) && g.pool(region) == nil) {
		return ""
	}
	return region
}

// hostRegion returns the second label of a host name of the form SERVICE.REGION.DOMAIN, or "".
func hostRegion(host string) string {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	parts := strings.Split(strings.ToLower(host), ".")
	if len(parts) < 3 || !slices.Contains([]string{"kms", "kms-fips", "sts", "sts-fips"}, parts[0]) {
		return ""
	}
	return parts[1]
}
