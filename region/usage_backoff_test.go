package region

import (
	"fmt"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
)

// Usage reports for busy keys start frequent and back off to one shared report per hour. A key's
// final use is still reported, and the first use after a long idle period is reported immediately.
func TestUsageReportBackoff(t *testing.T) {
	var n usageBuffer
	key := func(i int) keyengine.Use { return keyengine.Use{Account: "000000000000", KeyID: fmt.Sprint(i)} }
	tick, day := minReportInterval.Milliseconds(), (24 * time.Hour).Milliseconds()
	now, reports, first := day, 0, 0
	for ; now < 2*day; now += tick {
		for i := range 20 {
			u := key(i)
			u.At = now
			n.add(u)
		}
		if uses := n.take(now, false); len(uses) > 0 {
			reports++
			if now < day+60_000 {
				first++
			}
		}
	}
	if reports > 24+15 || first < 4 {
		t.Errorf("%d reports in a day, %d in the first minute", reports, first)
	}
	last := n.count()
	for end := now + maxReportInterval.Milliseconds(); now <= end; now += tick {
		last -= len(n.take(now, false))
	}
	if last != 0 || n.count() != 0 {
		t.Errorf("%d uses were never reported", n.count())
	}
	again := key(3)
	again.At = now + day
	n.add(again)
	if uses := n.take(again.At, false); len(uses) != 1 || uses[0] != again {
		t.Errorf("a day later: %v", uses)
	}
}
