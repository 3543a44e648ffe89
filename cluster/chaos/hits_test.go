package chaos

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

func TestHitCopierNoticesMissedEntries(t *testing.T) {
	// log returns the entries from first to last of one gateway process, which arrived after the given time.
	log := func(gateway string, first, last uint64, after time.Duration) (l controlapi.Calls) {
		for seq := first; seq <= last; seq++ {
			call := rules.Call{Seq: seq, RequestID: fmt.Sprint(gateway, seq), Time: time.Now().Add(after)}
			l.Calls = append(l.Calls, call)
		}
		l.Dropped = first - 1
		return l
	}
	start := log("a", 1, 5, time.Hour)
	for name, tc := range map[string]struct {
		reads  []controlapi.Calls
		missed bool
	}{
		"continued":                     {[]controlapi.Calls{{}, start, log("a", 5, 9, time.Hour)}, false},
		"overflow":                      {[]controlapi.Calls{start, log("a", 7, 9, time.Hour)}, true},
		"restart":                       {[]controlapi.Calls{start, log("b", 5, 9, time.Hour)}, true},
		"cleared":                       {[]controlapi.Calls{start, {}}, true},
		"overflow before the recording": {[]controlapi.Calls{log("a", 7, 9, -time.Hour)}, false},
		"overflow before the first":     {[]controlapi.Calls{log("a", 7, 9, time.Hour)}, true},
	} {
		rec, err := history.NewRecorder(io.Discard, history.Header{})
		kmstest.OK(t, err)
		c := hitCopier{rec: rec}
		for _, read := range tc.reads {
			c.copy(read)
		}
		if c.missed != tc.missed {
			t.Errorf("%s: missed is %t, want %t", name, c.missed, tc.missed)
		}
	}
}
