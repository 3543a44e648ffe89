package rules

import "hash/maphash"

// firstAttempts is the state of a rule with AttemptsFirst, which must never hit a retry.
//
// An SDK marks its retries in a header. A retry loop in the application does not, so a request that
// equals one that the rule has hit counts as a retry too. That ends when the SDK retries the request,
// which shows that the application leaves retries to the SDK.
type firstAttempts struct {
	seed maphash.Seed
	hit  map[requestHash]bool // hit, and not yet retried by an SDK
}

type requestHash struct {
	region, operation string
	body              uint64
}

// maxFirstAttempts bounds the requests that a rule remembers.
const maxFirstAttempts = 1 << 16

func (f *firstAttempts) hash(req *Request) requestHash {
	if f.hit == nil {
		f.seed = maphash.MakeSeed()
		f.hit = map[requestHash]bool{}
	}
	return requestHash{req.Region, req.Operation, maphash.Bytes(f.seed, req.Body)}
}

// observe reports whether req is a first attempt.
func (f *firstAttempts) observe(req *Request) bool {
	h := f.hash(req)
	if req.Retry {
		delete(f.hit, h)
		return false
	}
	return !f.hit[h]
}

// remember records that the rule has hit req.
func (f *firstAttempts) remember(req *Request) {
	h := f.hash(req)
	if len(f.hit) >= maxFirstAttempts {
		clear(f.hit)
	}
	f.hit[h] = true
}
