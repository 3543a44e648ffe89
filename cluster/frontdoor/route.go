package frontdoor

import (
	"net"
	"net/http"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/sigv4"
	"github.com/meridian-kms/meridian/region/sts"
)

// route finds the Region of a call: that of the port; else the one that the caller signed for; else the one in the
// host name. A signature that names none is wrong in a way that any node can tell.
func (d *Door) route(r *http.Request, region string) (*pool, *kmsapi.Fault) {
	if region == "" {
		region = sigv4.ScopeRegion(r)
	}
	if region == "" {
		if host := hostRegion(r.Host); d.regions[host] != nil {
			region = host
		}
	}
	if region == "" && !claimsSignature(r) {
		return nil, kmsapi.Errorf(kmsapi.MissingAuthenticationTokenException, "Missing Authentication Token")
	}
	if region == "" {
		region = d.file.Regions[0].Name
	}
	p, ok := d.regions[region]
	if !ok && sigv4.ScopeService(r) == sts.Service && region == sts.GlobalRegion {
		p, ok = d.regions[d.file.Regions[0].Name], true // clients of the one global endpoint sign for a Region of its own
	}
	if !ok {
		return nil, kmsapi.Errorf(kmsapi.InvalidSignatureException,
			"Credential should be scoped to a valid region, not %.64q: this cluster serves %s.", region, strings.Join(d.file.Names(), ", "))
	}
	return p, nil
}

// claimsSignature says whether there is anything that is meant as a signature.
func claimsSignature(r *http.Request) bool {
	return strings.Join(r.Header.Values("Authorization"), "") != "" || strings.Contains(r.URL.RawQuery, "X-Amz-Signature=")
}

// hostRegion is the Region in a host kms.<region>.<anything>.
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
