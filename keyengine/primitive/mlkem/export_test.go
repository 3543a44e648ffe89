package mlkem

import "github.com/cloudflare/circl/kem"

// Scheme exposes the underlying CIRCL scheme, which accepts the expanded keys in NIST's test
// vectors.
func (p Provider) Scheme() kem.Scheme { return p.scheme() }
