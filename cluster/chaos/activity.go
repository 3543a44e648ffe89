package chaos

import (
	"slices"

	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// columns is the number of time buckets in the report's timeline chart.
const columns = 500

// activity counts one client's requests by outcome in each time bucket.
type activity struct {
	client               string
	ok, refused, unknown [columns]int
	most                 int // largest request count in any bucket
}

// isWrite reports whether a KMS operation modifies state.
func isWrite(op string) bool {
	o, ok := kmsapi.Lookup(op)
	return ok && o.Mutating()
}

// activities returns per-client request counts, sorted by client name. It divides the interval from
// begin to end into buckets and counts each request by its completion time.
func activities(h *history.History, begin, end int64) []activity {
	found := map[string]*activity{}
	var order []string
	width := max((end-begin)/columns, 1)
	for i := range h.Entries {
		e := &h.Entries[i]
		n := int((e.End - begin) / width)
		if e.End < begin || n < 0 {
			continue
		}
		n = min(n, columns-1)
		a := found[e.Client]
		if a == nil {
			a = &activity{client: e.Client}
			found[e.Client] = a
			order = append(order, e.Client)
		}
		switch e.Outcome {
		case history.OK:
			a.ok[n]++
		case history.Fault:
			a.refused[n]++
		default:
			a.unknown[n]++
		}
		a.most = max(a.most, a.ok[n]+a.refused[n]+a.unknown[n])
	}
	slices.Sort(order)
	list := make([]activity, 0, len(order))
	for _, name := range order {
		list = append(list, *found[name])
	}
	return list
}
