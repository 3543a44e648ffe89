package history

import (
	"github.com/meridian-kms/meridian/cluster/check/internal/writelog"
	"github.com/meridian-kms/meridian/region/api/inject"
)

// Clients cannot tell a response that a fault rule has made up from the server's. Their recording therefore gets a mark
// for each attempt that a rule has hit, and [Read] turns the requests into what the gateway would have recorded.

// HitsMissed is the text of the mark which says that a recording with [Header.MarksHits] may lack some.
const HitsMissed = "entries of the gateway's request log were missed, so it is unknown which requests a fault rule hit"

// A Hit is one attempt that a fault rule has affected.
type Hit struct {
	Invocation string `json:"invocation"` // see [Entry.Invocation]
	Effect     string `json:"effect"`
	RequestID  string `json:"requestId"`
	Code       string `json:"code,omitempty"` // of the error that the client got
}

// AddHit marks a hit in a Region. h.Invocation is the SDK's invocation ID.
func (r *Recorder) AddHit(region string, h Hit) {
	now := r.Now()
	h.Invocation = r.digest.of(h.Invocation)
	r.write(Mark{Text: "hit by a fault rule", At: now, Hit: &h})
	if h.Effect != inject.LostResponse {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writes.Region(region).Add(writelog.Write{RequestIDs: []string{h.RequestID}, Start: now})
}

// applyHits changes the requests that fault rules have hit.
func (h *History) applyHits() {
	hits := h.hits
	h.hits = nil
	delete(hits, "") // it would match every request without an invocation ID
	if len(hits) == 0 {
		return
	}
	recorded := h.Entries
	h.Entries = make([]Entry, 0, len(recorded))
	for _, e := range recorded {
		for _, hit := range hits[e.Invocation] {
			switch {
			case hit.Effect == inject.LostResponse && isWrite(e.Operation):
				h.Entries = append(h.Entries, e.lostAttempt(hit))
			case !e.endedWith(hit):
			case isWrite(e.Operation) && e.Attempts > 1: // an earlier attempt may have been executed
				e.Outcome = Unknown
			default:
				e.Injected = hit.Effect
			}
		}
		h.addEntry(e)
	}
}

// endedWith reports whether the recorded response is the one that the rule made up.
func (e *Entry) endedWith(hit Hit) bool {
	if hit.Effect == "short-page" {
		return e.Response.More
	}
	return e.Outcome == Rejected && e.Code == hit.Code
}

// lostAttempt returns the attempt of write e whose response was lost. The node has ignored its invocation ID, so it is
// a write of its own.
func (e *Entry) lostAttempt(hit Hit) Entry {
	return Entry{
		Client:    e.Client,
		Region:    e.Region,
		Account:   e.Account,
		Operation: e.Operation,
		Start:     e.Start,
		End:       e.End,
		Outcome:   Unknown,
		Injected:  hit.Effect,
		Request:   e.Request,
		RequestID: hit.RequestID,
		Line:      e.Line,
	}
}
