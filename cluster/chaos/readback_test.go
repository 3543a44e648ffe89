package chaos

import "testing"

func TestEveryNodeWriteHasARead(t *testing.T) {
	for _, w := range nodeWrites {
		if len(hotReads[w.op]) == 0 {
			t.Errorf("hotReads has no read that shows %s", w.op)
		}
	}
}
