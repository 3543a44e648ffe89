package frontdoor

import "github.com/meridian-kms/meridian/internal/cluster/rules"

// forwardStale serves a request that stale-read rules match.
func (d *Door) forwardStale(x *exchange, _ []rules.Hit) response {
	return d.forward(x)
}
