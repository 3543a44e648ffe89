package recording

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/check/history"
)

// deliberateTimeout starts the text of a mark, which ends with a client's name.
const deliberateTimeout = "timed out on purpose: "

// MarkDeliberateTimeout records that a client is giving up its current request sooner than a healthy server has to
// respond. Some clients of chaos do that to provoke retries.
func MarkDeliberateTimeout(rec *history.Recorder, client string) {
	rec.Mark(deliberateTimeout + client)
}

// IsDeliberateTimeout reports whether [MarkDeliberateTimeout] has written the mark.
func IsDeliberateTimeout(m history.Mark) bool { return strings.HasPrefix(m.Text, deliberateTimeout) }

// DeliberateTimeouts holds the times of those marks in ascending order, by client.
type DeliberateTimeouts map[string][]int64

// DeliberateTimeoutsOf returns the deliberate timeouts of a recording.
func DeliberateTimeoutsOf(h *history.History) DeliberateTimeouts {
	timeouts := DeliberateTimeouts{}
	for _, m := range h.Marks {
		if client, ok := strings.CutPrefix(m.Text, deliberateTimeout); ok {
			timeouts[client] = append(timeouts[client], m.At)
		}
	}
	return timeouts
}

// Ended reports whether one of the timeouts ended the request.
func (d DeliberateTimeouts) Ended(e *history.Entry) bool {
	times := d[e.Client]
	next, _ := slices.BinarySearch(times, e.Start)
	return next < len(times) && times[next] <= e.End
}
