//go:build !unix

package fdlimit

import "math"

func openFileLimit() int { return math.MaxInt32 }

func isOpen(int) bool { return false }
