package frontdoor

import (
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/sigv4"
	"github.com/meridian-kms/meridian/region/sts"
)

// route selects a request's Region from, in order of precedence, the port, the SigV4 credential
// scope and the host name. A request with a malformed signature goes to the first Region, whose
// node returns the proper error.
func (d *Door) route(r *http.Request, region string) (*pool, *kmsapi.Error) {
	if region == "" {
		region = sigv4.ScopeRegion(r)
	}
	if region == "" {
		if host := hostRegion(r.Host); d.pool(host) != nil {
			region = host
		}
	}
	if region == "" && d.unsignedRegion != "" {
		if region = d.unsignedRegion; !slices.Contains(d.file.Names(), region) {
			region = d.file.Regions[0].Name
		}
	}
	if region == "" && !hasSignature(r) && !sts.Matches(r) { // AssumeRoleWithWebIdentity is unsigned
		return nil, kmsapi.Errorf(kmsapi.MissingAuthenticationTokenException, "Missing Authentication Token")
	}
	if region == "" {
		region = d.file.Regions[0].Name
	}
	p := d.pool(region)
	if p == nil && sigv4.ScopeService(r) == sts.Service && region == sts.GlobalRegion {
		// Clients of the global STS endpoint sign for a fixed Region, which the cluster may lack.
		p = d.pool(d.file.Regions[0].Name)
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

// hasSignature reports whether the request carries a signature, valid or not.
func hasSignature(r *http.Request) bool {
	return strings.Join(r.Header.Values("Authorization"), "") != "" || strings.Contains(r.URL.RawQuery, "X-Amz-Signature=")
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
