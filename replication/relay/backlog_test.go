package relay

import (
	"strconv"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
)

// TestReceivedIsCompleteOrMarkedIncomplete checks every earlier report against a Relay that has forgotten
// some receipts.
func TestReceivedIsCompleteOrMarkedIncomplete(t *testing.T) {
	const total, step = maxListed + maxListed/4, 128
	r := &Relay{lastID: 7 << 32, receiptsFrom: 7<<32 + 1}
	marks := map[int]uint64{} // by the number of receipts before the report
	for i := range total {
		if i%step == 0 {
			marks[i] = r.StartBacklog(0).Mark
		}
		r.noteReceipt(keyengine.Ref{KeyID: strconv.Itoa(i)})
	}
	for before, mark := range marks {
		b := r.StartBacklog(mark)
		if want := before >= maxListed/2; b.ReceivedAll != want || (want && len(b.Received) != total-before) {
			t.Errorf("since receipt %d: %d keys, complete: %v", before, len(b.Received), b.ReceivedAll)
		}
	}
	for _, foreign := range []uint64{0, 6<<32 + 1, 8<<32 + 1} {
		if r.StartBacklog(foreign).ReceivedAll {
			t.Errorf("the list since another leader's mark %#x is complete", foreign)
		}
	}
}

func TestBacklogAwaitsLogUntilAnUpdateIsApplied(t *testing.T) {
	r := &Relay{}
	since := r.StartBacklog(0).Mark
	if r.StartBacklog(since).AwaitingLog {
		t.Error("AwaitingLog is set without any update")
	}

	r.applying = map[keyengine.Ref]*applyState{{KeyID: "waiting"}: {}}
	if !r.StartBacklog(since).AwaitingLog {
		t.Error("AwaitingLog is not set while the only update waits")
	}

	r.noteReceipt(keyengine.Ref{KeyID: "applied"})
	if r.StartBacklog(since).AwaitingLog {
		t.Error("AwaitingLog is set after another update was applied")
	}
}
