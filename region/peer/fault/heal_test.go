package fault

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestDelayEndsWithItsRule(t *testing.T) {
	const changeAfter = 2 * time.Second
	delay := func(latency time.Duration) Rule { return Rule{Kind: Delay, A: east1, B: west1, Latency: latency} }
	for _, tt := range []struct {
		name        string
		expires     bool
		next        []Rule
		bytes, dial time.Duration
	}{
		{"healed", false, nil, changeAfter, changeAfter},
		{"expired", true, nil, changeAfter, changeAfter},
		{"shortened", false, []Rule{delay(3 * time.Second)}, 3 * time.Second, 6 * time.Second},
		{"lengthened", false, []Rule{delay(5 * time.Minute)}, time.Minute, 2 * time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := New(east1, self, 1)
			near, far := pipe(t, l.Dialer, west1)
			rule, began := delay(time.Minute), time.Now()
			if tt.expires {
				rule.Until = began.Add(changeAfter)
			} else {
				time.AfterFunc(changeAfter, func() { set(t, l, tt.next...) })
			}
			set(t, l, rule)
			out, in := arrivals(far), arrivals(near)
			go near.Write([]byte("out"))
			go far.Write([]byte("in"))

			pipe(t, l.Dialer, west1)
			if took := time.Since(began); took != tt.dial {
				t.Errorf("%s: the dial took %v, want %v", tt.name, took, tt.dial)
			}
			for _, got := range []arrival{<-out, <-in} {
				if got.after != tt.bytes {
					t.Errorf("%s: %q arrived after %v, want %v", tt.name, got.s, got.after, tt.bytes)
				}
			}
		})
	}
}

// Queued bytes and new ones both obey a partition that only the mark has announced.
func TestLayerFollowsStoredTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, queued := range []bool{false, true} {
			var mark atomic.Uint64
			l := New(east1, self, 1)
			l.Follow(&mark, func() (Table, error) {
				partition := Rule{Kind: Partition, A: east1, B: west1}
				return Table{Format: Format, Version: 9, Rules: []Rule{partition}}, nil
			})
			near, far := pipe(t, l.Dialer, west1)
			out := arrivals(far)
			if queued {
				set(t, l, Rule{Kind: Delay, A: east1, B: west1, Latency: time.Second})
			} else {
				mark.Store(1)
			}
			go near.Write([]byte("x"))
			synctest.Wait()
			mark.Store(1)

			time.Sleep(time.Minute)
			if len(out) > 0 {
				t.Errorf("queued %v: bytes crossed the partition", queued)
			}
		}
	})
}
