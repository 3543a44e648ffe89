package page

import (
	"fmt"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/scenario/world"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/cluster/view/plain"
	"github.com/meridian-kms/meridian/cluster/view/timeline"
	"github.com/meridian-kms/meridian/region/audit"
	"github.com/meridian-kms/meridian/region/fault"
)

// News is an entry of the history.
type News struct {
	Time   string `json:"time"` // RFC 3339, Region time
	Region string `json:"region"`
	Seq    uint64 `json:"seq,omitempty"` // of the record in the Region's log
	I      int    `json:"i,omitempty"`
	Key    string `json:"key,omitempty"`
	// Says is the entry in plain English, with {key} for the key; empty: it confirms another one.
	Says    string           `json:"says,omitempty"`
	Kind    Kind             `json:"kind,omitempty"`
	What    string           `json:"what,omitempty"` // that is broken or mended: both entries name it alike
	Ends    []string         `json:"ends,omitempty"` // Regions between which it is broken
	Record  string           `json:"record"`         // for who asks for details
	From    *timeline.Origin `json:"from,omitempty"` // what it came from
	Request string           `json:"request,omitempty"`
}

// Kind is what an entry is for people.
type Kind string

// The kinds; without one, a key has changed.
const (
	Broken  Kind = "broken"
	Mended  Kind = "mended"
	Refused Kind = "refused"
)

// History is what happened, in plain English: events of the Regions' logs, faults, and refused calls.
type History struct {
	*Feed
	teller plain.Teller     // of the events, which one goroutine adds
	wrong  map[string]wrong // at the last look
}

// NewHistory returns a History that keeps so many entries.
func NewHistory(most int) *History { return &History{Feed: NewFeed(most)} }

// Event adds an event of a Region's log. That a key was used is no change.
func (h *History) Event(e *timeline.Entry) {
	if e.Type == "KeyUsed" {
		return
	}
	says := h.teller.Event(e)
	h.Add(News{Time: e.Time, Region: e.Region, Seq: e.Seq, I: e.I, Key: e.Key, Says: says, Record: e.Text, From: e.From, Request: e.RequestID})
}

// Refused adds a call, if a Region refused it to somebody: what the console and stories ask by themselves is no news.
func (h *History) Refused(r *audit.Record) {
	e := &r.Event
	if e.ErrorCode == "" || e.UserAgent == world.Looks {
		return
	}
	key := e.Parameters.KeyID
	if len(e.Resources) > 0 {
		key = e.Resources[0].ARN
	}
	h.Add(News{
		Time: time.UnixMilli(e.Meridian.TimeMillis).UTC().Format(timeForm), Region: e.Region, Key: key[strings.LastIndexByte(key, '/')+1:], Kind: Refused,
		Says:   fmt.Sprintf("%s refused %s: “%s”", plain.Place(e.Region), e.Name, plain.Refusal(e.ErrorCode)),
		Record: strings.TrimSpace(fmt.Sprintf("%s %s to %s: %s", e.Name, e.ErrorCode, e.Identity.ARN, e.ErrorText)), Request: e.RequestID,
	})
}

const timeForm = "2006-01-02T15:04:05.000Z07:00"

// Changed adds what broke, or was mended, since the last look at the cluster. One goroutine calls it at a time.
func (h *History) Changed(atMillis int64, after *view.Status) {
	was, is := h.wrong, wrongs(after, h.wrong)
	h.wrong = is
	at := time.UnixMilli(atMillis).UTC().Format(timeForm)
	for what, w := range is {
		if _, old := was[what]; !old {
			h.Add(News{Time: at, Region: w.ends[0], Kind: Broken, What: what, Ends: w.ends, Says: w.broken, Record: what})
		}
	}
	for what, w := range was {
		if _, still := is[what]; !still {
			h.Add(News{Time: at, Region: w.ends[0], Kind: Mended, What: what, Ends: w.ends, Says: w.mended, Record: what})
		}
	}
}

// wrong is something that is broken, and what is said when it begins and ends.
type wrong struct {
	ends           []string
	broken, mended string
}

// wrongs are what is broken, by a name for each; known is what was broken before.
func wrongs(s *view.Status, known map[string]wrong) map[string]wrong {
	all := map[string]wrong{}
	for _, f := range s.Faults {
		all[f.String()] = ofFault(f)
	}
	for _, r := range s.Regions {
		here := plain.Place(r.Region)
		if r.Leader == "" {
			all[r.Region+" does not answer"] = wrong{[]string{r.Region}, here + " went dark", here + " answers again"}
		}
		for _, n := range r.Nodes {
			what := n.Name + " is down"
			if _, told := known[what]; n.State != view.Running && (told || r.Leader != "") { // a dark Region is one piece of news
				node := "Node " + n.Name[strings.LastIndexByte(n.Name, '/')+1:] + " of " + here
				all[what] = wrong{[]string{r.Region}, node + " is " + n.State, node + " runs again"}
			}
		}
	}
	return all
}

func ofFault(f fault.Rule) wrong {
	a, _, inside := strings.Cut(f.A, "/")
	b, _, also := strings.Cut(f.B, "/")
	link := fmt.Sprintf("the link between %s and %s", plain.Place(a), plain.Place(b))
	switch {
	case inside || also:
		link = fmt.Sprintf("the link between %s and %s", f.A, f.B)
	case f.OneWay:
		link = fmt.Sprintf("the way from %s to %s", plain.Place(a), plain.Place(b))
	}
	does := map[fault.Kind]string{fault.Partition: "is cut", fault.Delay: "is slow", fault.Drop: "loses messages"}[f.Kind]
	if does == "" {
		does = "is disturbed"
	}
	ends := []string{a, b}
	if a == b {
		ends = ends[:1]
	}
	link = "T" + link[1:]
	return wrong{ends, link + " " + does, link + " is sound again"}
}
