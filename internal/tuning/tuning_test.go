package tuning

import "testing"

func TestMinNeverRaisesALimit(t *testing.T) {
	for lowered, want := range map[int]int{-1: 10, 0: 10, 1: 1, 11: 10} {
		if got := Min(lowered, 10); got != want {
			t.Errorf("Min(%d, 10) = %d, want %d", lowered, got, want)
		}
	}
}
