// Package argon2cost holds the cost of deriving a key from a new passphrase. It is a package of its own so
// that tests can lower the cost without a flag, a variable or an option that a deployment could set.
package argon2cost

import "sync/atomic"

// lowered is the number of running tests that have called Lower.
var lowered atomic.Int32

// Current returns Argon2id's number of passes and its memory size for a new passphrase. They are those
// of RFC 9106's second recommended option.
func Current() (passes, kib uint32) {
	if lowered.Load() > 0 {
		return 1, 8
	}
	return 3, 64 << 10
}

// Lower makes new passphrases in this process cheap to derive, and so to guess, until the test t ends.
func Lower(t interface{ Cleanup(func()) }) {
	lowered.Add(1)
	t.Cleanup(func() { lowered.Add(-1) })
}
