//go:build !nextlevel

package codec

// addNextLevel does nothing. With the nextlevel build tag, it adds the event versions of a
// simulated future release, for upgrade tests.
func (history) addNextLevel() {}
