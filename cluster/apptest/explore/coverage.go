package explore

import (
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	// maxAddedOutages limits the runs that are added for each form of outage, as for a loop over many keys.
	maxAddedOutages = 10
	// maxTimeouts is the number of timeouts after which silence is tried only at new sites and last calls. Each other
	// run could cost one more timeout for every call of the command.
	maxTimeouts = 50
	// shownUses limits each list of operations and keys in a text.
	shownUses = 20
)

// A Coverage lists the forms of outage and the calls for which the command has survived the loss of a Region.
type Coverage struct {
	Region     string   `json:"region"`
	Tried      []string `json:"tried"` // forms of outage
	NotTried   []string `json:"notTried"`
	Faulted    []Use    `json:"met"` // by each form that was tried
	NotFaulted []Use    `json:"notMet"`

	ErrorCode string `json:"errorCode,omitempty"` // sent by the form "errors", if that was tried
}

// A Use is an operation with a key.
type Use struct {
	Operation string `json:"operation"`
	Key       string `json:"key,omitempty"` // key ID or alias name; empty if there is none, or it varies between runs
	// Unserved is set if, in some run, no other Region has served the call. It may be a probe, be served from a
	// cache, or be lost unnoticed.
	Unserved bool `json:"unserved,omitempty"`
	// Untested counts the repetitions of the call that an outage may have spared.
	Untested int `json:"untested,omitempty"`
}

func (u Use) String() string {
	text := strings.TrimSpace(u.Operation + " " + u.Key)
	if u.Unserved {
		text += " (no other Region served it)"
	}
	if u.Untested > 0 {
		text += " (up to " + view.Count(u.Untested, "repetition") + " not tested)"
	}
	return text
}

// A useSite is a Use at one place in the command's code, as far as the server can tell.
type useSite struct {
	Use
	fields    string
	underLoad bool
}

// An occurrence identifies a call across runs. Identical calls can come from different code, of which only some
// fails over, so it includes how far the command has got. The retries of a failed call are the same occurrence.
// Concurrent calls, and calls that go nowhere else, look like retries, so some count as spared although they failed.
type occurrence struct {
	useSite
	completed int // earlier calls of the operation that got past the outage, or preceded it
}

// An outageLog collects the results of the outages that the command must survive.
type outageLog struct {
	baseline []Call
	stable   map[string]bool // the keys and aliases of another run without faults
	forms    []*outageForm
	stsCalls []stsCall // of the baseline and of the outages
}

// An outageForm holds the results of the outages that differ only in the call at which they begin.
type outageForm struct {
	Fault         // without Skip
	failed   bool // a run has not passed
	timeouts int  // requests that the command has abandoned in a silent Region, in all runs
	skips    map[int]bool
	met      map[useSite]bool
	metCalls map[occurrence]bool
	unserved map[Use]bool
}

// spares reports whether the outages have met only other calls of o's site.
func (f *outageForm) spares(o occurrence) bool { return f.met[o.useSite] && !f.metCalls[o] }

func newOutageLog(baseline, other []Call) outageLog {
	l := outageLog{baseline: baseline, stable: map[string]bool{}}
	for _, c := range other {
		l.stable[c.resource()] = true
	}
	return l
}

func (l *outageLog) siteOf(c Call) useSite {
	site := useSite{Use: Use{Operation: c.Operation}, fields: strings.Join(c.fields, ","), underLoad: c.underLoad}
	if l.stable[c.resource()] {
		site.Key = c.resource()
	}
	return site
}

// occurrences identifies each call of a run. It counts the calls to region until that is down, and then the others.
func (l *outageLog) occurrences(calls []Call, region string) (list []occurrence) {
	completed := map[string]int{} // by operation
	down := false
	for _, c := range calls {
		list = append(list, occurrence{l.siteOf(c), completed[c.Operation]})
		down = down || c.Faulted
		if (!down && c.Region == region) || (down && c.Region != region) {
			completed[c.Operation]++
		}
	}
	return list
}

// form returns the results of a fault without Skip, or nil if it was not tried.
func (l *outageLog) form(f Fault) *outageForm {
	for _, form := range l.forms {
		if form.Fault == f {
			return form
		}
	}
	return nil
}

func (l *outageLog) add(r *Run, calls []Call) {
	f := r.Fault
	f.Skip = 0
	form := l.form(f)
	if form == nil {
		form = &outageForm{
			Fault:    f,
			skips:    map[int]bool{},
			met:      map[useSite]bool{},
			metCalls: map[occurrence]bool{},
			unserved: map[Use]bool{},
		}
		l.forms = append(l.forms, form)
	}
	form.skips[r.Fault.Skip] = true
	form.failed = form.failed || (r.Verdict != Passed && r.Verdict != Note)
	served := lastElsewhere(calls, f.Region, Call.succeeded)
	for i, o := range l.occurrences(calls, f.Region) {
		if calls[i].Faulted {
			form.met[o.useSite] = true
			form.metCalls[o] = true
			form.unserved[o.Use] = form.unserved[o.Use] || served(calls[i]) < 0
		}
		if calls[i].held > 0 {
			form.timeouts++
		}
	}
}

// unmet yields outages at the calls of the baseline that a form of outage has not met. It considers the runs that are
// added meanwhile, and leaves a form once it has failed.
func (l *outageLog) unmet(yield func(candidate) bool) {
	for _, form := range l.forms {
		calls := l.occurrences(l.baseline, form.Region)
		last := map[useSite]int{}
		for i, o := range calls {
			if l.baseline[i].Region == form.Region {
				last[o.useSite] = i
			}
		}
		triedSites := map[useSite]bool{}
		atNewSite := func(i int) bool { return !form.met[calls[i].useSite] && !triedSites[calls[i].useSite] }
		sparedLast := func(i int) bool { return form.spares(calls[i]) && last[calls[i].useSite] == i }
		spared := func(i int) bool { return form.spares(calls[i]) && form.timeouts < maxTimeouts }

		// A loop must not use up the runs, so new sites come first, and then the last call of each site.
		added := 0
		for _, wanted := range []func(int) bool{atNewSite, sparedLast, spared} {
			f := form.Fault
			for i, c := range l.baseline {
				if c.Region != f.Region {
					continue
				}
				open := wanted(i) && !form.skips[f.Skip] && c.Injected == ""
				if open && !form.failed && added < maxAddedOutages {
					added++
					triedSites[calls[i].useSite] = true
					form.skips[f.Skip] = true
					if !yield(candidate{Fault: f, call: i}) {
						return
					}
				}
				f.Skip++
			}
		}
	}
}

// hasMetSite reports whether the form of an outage from unmet has already met another call of the same site.
func (l *outageLog) hasMetSite(c candidate) bool {
	c.Skip = 0
	return l.form(c.Fault).met[l.siteOf(l.baseline[c.call])]
}

// hasMet reports whether a call has met an outage of the Region.
func (l *outageLog) hasMet(region string) bool {
	return slices.ContainsFunc(l.forms, func(f *outageForm) bool { return f.Region == region && len(f.met) > 0 })
}

// coverage returns a Coverage for each Region whose outages have met a call, and have all passed.
func (l *outageLog) coverage() (list []Coverage) {
	for _, form := range l.forms {
		forms := filter(l.forms, func(f *outageForm) bool { return f.Region == form.Region })
		failed := slices.ContainsFunc(forms, func(f *outageForm) bool { return f.failed })
		if form == forms[0] && !failed && l.hasMet(form.Region) {
			list = append(list, l.coverageOf(form.Region, forms))
		}
	}
	return list
}

func (l *outageLog) coverageOf(region string, forms []*outageForm) Coverage {
	c := Coverage{Region: region, Faulted: []Use{}, NotFaulted: []Use{}}
	for _, f := range forms {
		c.Tried = append(c.Tried, formName(f.Fault))
	}
	for _, f := range []Fault{{Kind: Outage}, {Kind: Outage, Mode: rules.ModeRefuse}, {Kind: SilentRegion}} {
		if !slices.Contains(c.Tried, formName(f)) {
			c.NotTried = append(c.NotTried, formName(f))
		}
	}
	// All Regions share one endpoint, which must stay reachable.
	c.NotTried = append(c.NotTried, "refused connections", "DNS failures", "unanswered connections (connect timeout)")
	if slices.Contains(c.Tried, errorsForm) {
		c.ErrorCode = kmsapi.KMSInternalException
		c.NotTried = append(c.NotTried, "other server errors (such as a 503)")
	}
	for _, unsigned := range l.stsUses("") {
		c.NotTried = append(c.NotTried, "a failure of "+unsigned.Operation+", whose requests name no Region")
	}

	var uses []Use
	missed := map[Use]bool{}
	untested := map[Use]int{}
	inRegion := filter(l.baseline, func(call Call) bool { return call.Region == region })
	for _, o := range l.occurrences(inRegion, region) {
		site := o.useSite
		if slices.ContainsFunc(forms, func(f *outageForm) bool { return f.spares(o) }) {
			untested[site.Use]++
		}
		earlier, listed := missed[site.Use]
		if !listed {
			uses = append(uses, site.Use)
		}
		missed[site.Use] = earlier || slices.ContainsFunc(forms, func(f *outageForm) bool { return !f.met[site] })
	}
	for _, u := range l.stsUses(region) {
		uses = append(uses, u)
		missed[u] = slices.ContainsFunc(forms, func(f *outageForm) bool { return !f.met[useSite{Use: u}] })
	}
	for _, u := range uses {
		if missed[u] {
			c.NotFaulted = append(c.NotFaulted, u)
			continue
		}
		met := u
		met.Untested = untested[u]
		met.Unserved = slices.ContainsFunc(forms, func(f *outageForm) bool { return f.unserved[u] })
		c.Faulted = append(c.Faulted, met)
	}
	return c
}

// errorsForm names the outage in which every request gets an API error.
const errorsForm = "errors"

// formName describes what a client sees during a regional fault.
func formName(f Fault) string {
	switch {
	case f.Kind == SilentRegion:
		return "silence"
	case f.Mode == rules.ModeRefuse:
		return "closed connections"
	}
	return errorsForm
}

func (c Coverage) fields() []field {
	fields := []field{{Label: "Met by", Lines: useLines(c.Faulted)}}
	if len(c.NotFaulted) > 0 {
		fields = append(fields, field{Label: "Not met", Lines: useLines(c.NotFaulted)})
	}
	tried := slices.Clone(c.Tried)
	if i := slices.Index(tried, errorsForm); i >= 0 {
		tried[i] += " (" + c.ErrorCode + ")"
	}
	return append(fields,
		field{Label: "Tried", Lines: []string{strings.Join(tried, ", ")}},
		field{Label: "Not tried", Lines: c.NotTried})
}

func useLines(uses []Use) (lines []string) {
	if len(uses) == 0 {
		return []string{"no call"}
	}
	for _, u := range uses[:min(len(uses), shownUses)] {
		lines = append(lines, u.String())
	}
	if len(uses) > shownUses {
		lines = append(lines, fmt.Sprintf("(%d more)", len(uses)-shownUses))
	}
	return lines
}
