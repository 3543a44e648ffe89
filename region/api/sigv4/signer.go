package sigv4

import (
	"crypto/sha256"
	"net/http"
	"slices"
	"strings"
	"time"
)

// A Signer signs outgoing requests with SigV4. Do not modify its fields after first use.
type Signer struct {
	AccessKeyID, Secret string
	Region, Service     string

	keys keyCache
}

// Sign sets the X-Amz-Date and Authorization headers of r. The signature covers the method, host,
// path, query, body and all x-amz-* headers already set.
func (s *Signer) Sign(r *http.Request, body []byte, now time.Time) {
	stamp := now.UTC().Format(basicTime)
	r.Header.Set("X-Amz-Date", stamp)
	names := []string{"host"}
	for name := range r.Header {
		if lower := strings.ToLower(name); strings.HasPrefix(lower, "x-amz-") {
			names = append(names, lower)
		}
	}
	slices.Sort(names)
	a := &authorization{
		accessKeyID:   s.AccessKeyID,
		date:          stamp[:len("20060102")],
		region:        s.Region,
		service:       s.Service,
		terminator:    terminator,
		signedHeaders: strings.Join(names, ";"),
		stamp:         stamp,
	}
	key := s.keys.get(signingScope{secret: s.Secret, date: a.date, region: a.region, service: a.service})
	signature := sign(key, r, a, hexOf(sha256.Sum256(body)))
	r.Header.Set("Authorization", algorithm+
		" Credential="+a.accessKeyID+"/"+a.date+"/"+a.region+"/"+a.service+"/"+a.terminator+
		", SignedHeaders="+a.signedHeaders+", Signature="+string(signature))
}
