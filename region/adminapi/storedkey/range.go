package storedkey

import (
	"net/url"
	"slices"
	"strconv"
)

// A Range selects keys of one account for the Tagging API, in the order of their IDs.
type Range struct {
	Account string
	From    string   // the least ID
	IDs     []string // sorted; empty for any ID
	Limit   int      // the most keys, including deleted ones; 0 for no limit
}

// maxQueryIDs limits the length of a URL.
const maxQueryIDs = 100

// Contains reports whether r selects the account's key with this ID, unless r.Limit keys precede it.
func (r Range) Contains(id string) bool {
	_, listed := slices.BinarySearch(r.IDs, id)
	return id >= r.From && (listed || len(r.IDs) == 0)
}

// Values encodes r as query parameters. If r has too many IDs for a URL, they select more keys than r does.
func (r Range) Values() url.Values {
	q := url.Values{"account": {r.Account}, "from": {r.From}}
	if len(r.IDs) <= maxQueryIDs {
		q["id"] = r.IDs
		q.Set("limit", strconv.Itoa(r.Limit))
	}
	return q
}

// ParseRange is the inverse of [Range.Values]. A malformed limit is no limit.
func ParseRange(q url.Values) Range {
	limit, _ := strconv.Atoi(q.Get("limit"))
	return Range{
		Account: q.Get("account"),
		From:    q.Get("from"),
		IDs:     slices.Sorted(slices.Values(q["id"])),
		Limit:   limit,
	}
}
