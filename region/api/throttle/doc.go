// Package throttle enforces AWS KMS request quotas per account, Region and operation. Cryptographic
// operations on the same type of key share one quota.
//
//	l := throttle.New(profile, 3, time.Now)
//	if apiErr := l.Admit(account, op, in); apiErr != nil { … }
//
// A Profile sets the rates: the AWS defaults, those from a file, or unlimited. A Limiter keeps a
// token bucket per account and quota, with a burst of one second's requests and at least one. An
// empty bucket results in ThrottlingException. Memory is bounded regardless of the number of
// accounts.
//
// Each node has its own Limiter. Writes all go through the leader, which counts them against the
// full rate (Admit). Any node can serve other requests, so each counts them against its equal share
// of the rate (AdmitShare).
//
// A Limiter is safe for concurrent use and starts no goroutines.
package throttle
