package frontdoor

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/awsregion"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/sts"
)

// route returns the node pool of a request's Region. It selects the Region from, in order of precedence,
// the port (portRegion is empty for the shared one), the SigV4 credential scope, the host name and the
// default for unsigned requests, if one is set. A request with a malformed signature goes to the first
// Region, whose node returns the proper error.
func (d *Door) route(x *exchange, portRegion string) (*pool, *kmsapi.Error) {
	r := x.r
	region := cmp.Or(portRegion, x.signedRegion)
	if region == "" {
		if host := hostRegion(r.Host); d.pool(host) != nil {
			region = host
		}
	}
	if region == "" && sts.Matches(r) { // AssumeRoleWithWebIdentity is unsigned
		return d.anyReadyPool(r.Context(), d.unsignedRegion), nil
	}
	if region == "" && d.unsignedRegion != "" {
		region = d.unsignedRegion
		if !slices.Contains(d.file.Names(), region) {
			region = d.file.Regions[0].Name
		}
	}
	if region == "" && !hasSignature(r) {
		return nil, kmsapi.Errorf(kmsapi.MissingAuthenticationTokenException, "Missing Authentication Token")
	}
	if region == "" {
		region = d.file.Regions[0].Name
	}
	p := d.pool(region)
	if p == nil && x.forSTS && region == sts.GlobalRegion {
		// Clients of the global STS endpoint sign for a fixed Region, which the cluster may lack.
		p = d.anyReadyPool(r.Context(), "")
	}
	if p == nil && d.startRegions != nil && awsregion.Exists(region) {
		// Regions are started on demand before routing, so a reset has removed this one since. The
		// client's retry starts it again.
		return nil, kmsapi.Errorf(kmsapi.KMSInternalException, "A reset removed Region %s. The request can be retried.",
			region)
	}
	if p == nil {
		served := strings.Join(d.file.Names(), ", ")
		if d.startRegions != nil {
			served = "every AWS Region, such as us-east-1"
		}
		return nil, kmsapi.Errorf(kmsapi.InvalidSignatureException,
			"Credential should be scoped to a valid region, not %.64q: this cluster serves %s.", region, served)
	}
	return p, nil
}

// anyReadyPool selects a Region for a request that every Region can serve: preferred if it is ready,
// or else the first that is. It probes the nodes, because one may have stopped since the last probe.
func (d *Door) anyReadyPool(ctx context.Context, preferred string) *pool {
	pools := d.pools()
	if p := d.pool(preferred); p != nil {
		pools = slices.Insert(pools, 0, p)
	}
	for _, p := range pools {
		if slices.ContainsFunc(p.nodes(), func(b *backend) bool { return b.ready.Load() && d.isReady(ctx, b) }) {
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

// hostRegion extracts the Region from a host name of the form kms.<region>.<domain>, or returns "".
func hostRegion(host string) string {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	parts := strings.Split(strings.ToLower(host), ".")
	if len(parts) < 3 || parts[0] != "kms" {
		return ""
	}
	return parts[1]
}
