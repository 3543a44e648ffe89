//go:build !nextlevel

package codec

// next returns the event versions of a simulated future feature level. There are none without the
// nextlevel build tag.
func next() []revision { return nil }
