//go:build !nextlevel

package codec

// next returns nil. With the nextlevel build tag, it instead returns the event versions of a
// simulated future release, for upgrade tests.
func next() []revision { return nil }
