package rules

import (
	"slices"
	"sync/atomic"
	"time"
)

// A standard AWS SDK client has a retry quota of 500 tokens. A retry takes up to 14 of them and returns them if
// it succeeds, and any other success adds one. The SDK does not retry when the quota is empty.
const (
	retryCost = 14
	// maxUnretried hits take less than half of the quota, which leaves the rest for other failures.
	maxUnretried = 16
	// retryWait is how long a hit can take to be retried. After that, its tokens count as lost.
	retryWait = 5 * time.Second
)

// fairHits is the state that all rules with AttemptsFair share, because they draw on the same retry quotas.
// Set.mu guards it.
type fairHits struct {
	size      atomic.Int32 // len(unretried), so that requests need no lock while there are none
	unretried []fairHit    // the hits without a successful retry, oldest first
	successes int          // toward making up for the tokens of the oldest hit
	region    string       // of the latest hit
}

type fairHit struct {
	call, content uint64 // see callHash and contentHash
	at            time.Time
	repeated      bool // an identical request has succeeded, which may have been the application's own retry
}

// allow reports whether the rule r may hit req, which is a first attempt as far as r has seen.
func (f *fairHits) allow(r *Rule, req *Request) bool {
	mayBeFailover := r.Region == "" && f.region != "" && f.region != req.Region
	quotaAtRisk := r.Count == 0 && len(f.unretried) >= maxUnretried // a count is a limit of its own
	if mayBeFailover || quotaAtRisk {
		return false
	}
	call, content := req.callHash(), req.contentHash()
	retriesOtherHit := slices.ContainsFunc(f.unretried, func(h fairHit) bool {
		return h.call == call || (h.content == content && !h.repeated && time.Since(h.at) < retryWait)
	})
	return !retriesOtherHit
}

// remember records that a rule has hit req.
func (f *fairHits) remember(req *Request) {
	f.region = req.Region
	hit := fairHit{call: req.callHash(), content: req.contentHash(), at: time.Now()}
	f.set(append(f.unretried[max(0, len(f.unretried)+1-maxUnretried):], hit))
}

// succeeded accounts for the tokens that the success of req returns to its client's quota.
func (f *fairHits) succeeded(req *Request) {
	call, content := req.callHash(), req.contentHash()
	for i := range f.unretried {
		if f.unretried[i].call == call {
			f.set(slices.Delete(f.unretried, i, i+1))
			return
		}
		if f.unretried[i].content == content {
			f.unretried[i].repeated = true
		}
	}
	if len(f.unretried) == 0 || time.Since(f.unretried[0].at) < retryWait {
		return
	}
	f.successes++
	if f.successes == retryCost {
		f.successes = 0
		f.set(f.unretried[1:])
	}
}

func (f *fairHits) set(unretried []fairHit) {
	f.unretried = unretried
	f.size.Store(int32(len(unretried)))
}

// Succeeded tells the rules with AttemptsFair or AttemptsAll that req got a successful response.
func (s *Set) Succeeded(req *Request) {
	unmarked := !req.numbered && req.unmarkedRetries() > 0
	if s.fair.size.Load() == 0 && !unmarked {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fair.succeeded(req)
	if unmarked {
		for _, a := range s.active {
			a.all.succeeded(req)
		}
	}
}
