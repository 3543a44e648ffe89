package main

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSkewSparesDurations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, jump := range []time.Duration{time.Hour, -366 * 24 * time.Hour} {
			before := skewedNow(0)
			time.Sleep(time.Second)
			after := skewedNow(jump)
			if elapsed := after.Sub(before); elapsed != time.Second {
				t.Errorf("a second across a jump of %v took %v", jump, elapsed)
			}
			if want := time.Now().Add(jump); after.UnixNano() != want.UnixNano() {
				t.Errorf("the wall clock shows %v, want %v", after, want)
			}
		}
	})
}
