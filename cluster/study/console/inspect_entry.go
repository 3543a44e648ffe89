package console

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/cluster/study/console/page"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// The console numbers a log record by the index of its Raft entry, and nodes select one by its sequence number. This
// file converts between the two.

// entryName matches a Raft index, as in "47" or "entry 47", or else a sequence number, as in "#6" or "record 6".
var entryName = regexp.MustCompile(`^(?:(?:entry )?([1-9]\d{0,17})|(?:#|record )([1-9]\d{0,17}))$`)

// findRecord returns the sequence number of the record of a Region that an [entryName] selects.
func (r inspectRequest) findRecord(regionName, name string) (uint64, error) {
	match := entryName.FindStringSubmatch(strings.TrimSpace(name))
	if match == nil {
		const rule = "an entry is selected by its number, such as 47, or as `meridian events` lists it, such as #6"
		return 0, page.BadRequestError(fmt.Sprintf("%s, not %.40q", rule, name))
	}
	region, err := r.cluster.Region(regionName)
	if err != nil {
		return 0, err
	}
	number, _ := strconv.ParseUint(match[1]+match[2], 10, 64) // entryName limits the digits
	if match[1] == "" {
		return number, nil
	}

	node, head, err := connect(r.Context(), r.cluster, *region)
	if err != nil {
		return 0, err
	}
	for low, high := uint64(1), head; low <= high; { // a binary search, because both numbers increase
		middle := low + (high-low)/2
		e, err := firstEventFrom(r.Context(), node, middle)
		switch {
		case err != nil:
			return 0, err
		case e.Index == number:
			return e.Seq, nil
		case e.Seq == 0 || e.Index > number:
			high = middle - 1
		default:
			low = e.Seq + 1
		}
	}
	const text = "entry %d of %s has no events: it is one of Raft's own, or has not been applied"
	return 0, page.BadRequestError(fmt.Sprintf(text, number, region.Name))
}

// causeFilter returns the parameter "cause" as timeline.NewConsequences takes it.
func (r inspectRequest) causeFilter() (string, error) {
	cause := strings.TrimSpace(r.query.Get("cause"))
	i := strings.IndexAny(cause, "/ ")
	if i < 0 {
		return cause, nil // a request ID
	}
	seq, err := r.findRecord(cause[:i], cause[i+1:])
	return fmt.Sprintf("%s/%d", cause[:i], seq), err
}

// raftIndexOf returns the Raft index of the record at which a key's state was read, or 0 if that is unknown.
func (r inspectRequest) raftIndexOf(state *adminapi.KeyState) uint64 {
	region, err := r.cluster.Region(state.Region)
	if err != nil {
		return 0
	}
	node, _, err := connect(r.Context(), r.cluster, *region)
	if err != nil {
		return 0
	}
	e, err := firstEventFrom(r.Context(), node, state.Seq)
	if err != nil || e.Seq != state.Seq {
		return 0
	}
	return e.Index
}

// firstEventFrom returns the first event of the record seq or a later one, or the zero Event if there is none.
func firstEventFrom(ctx context.Context, node eventSource, seq uint64) (adminapi.Event, error) {
	for e, err := range node.Events(ctx, adminapi.EventQuery{From: seq, Raft: true}) {
		return e, err
	}
	return adminapi.Event{}, nil
}
