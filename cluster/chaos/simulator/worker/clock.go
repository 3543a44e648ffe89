package main

import (
	"time"
	"unsafe"
)

// origin has a monotonic reading, because it is taken outside the bubble.
var origin = time.Now()

// skewedNow returns what time.Now returns on a machine whose wall clock is wrong by skew. As there, the
// monotonic reading is unaffected, so durations are measured correctly across a jump.
//
// A bubble's clock has no monotonic reading, and package time cannot set one, hence the use of unsafe.
func skewedNow(skew time.Duration) time.Time {
	now := time.Now()
	t := origin.Add(now.Round(0).Add(skew).Sub(origin))
	fields := (*struct {
		wall      uint64
		monotonic int64
	})(unsafe.Pointer(&t))
	fields.monotonic = now.UnixNano()
	return t
}
