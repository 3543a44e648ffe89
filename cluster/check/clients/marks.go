package clients

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
)

// Times before and after every request.
const (
	always int64 = math.MinInt64
	never  int64 = math.MaxInt64
)

const day = 24 * time.Hour

// An interval is a closed range of times in a history.
type interval struct{ start, end int64 }

func (iv interval) overlaps(other interval) bool {
	return iv.start <= other.end && other.start <= iv.end
}

func intervalOf(m history.Mark) interval { return interval{m.At, m.Until} }

// merged returns the union of list as sorted, disjoint intervals.
func merged(list ...[]interval) []interval {
	all := slices.Concat(list...)
	slices.SortFunc(all, func(a, b interval) int { return cmp.Compare(a.start, b.start) })
	var union []interval
	for _, next := range all {
		if last := len(union) - 1; last >= 0 && next.start <= union[last].end {
			union[last].end = max(union[last].end, next.end)
		} else {
			union = append(union, next)
		}
	}
	return union
}

// anyOverlaps reports whether iv overlaps one of the intervals that [merged] returned.
func anyOverlaps(union []interval, iv interval) bool {
	i := countWhile(union, func(other interval) bool { return other.end < iv.start })
	return i < len(union) && union[i].overlaps(iv)
}

// countWhile returns the length of the prefix of list for which in is true. in must be false for all
// later elements.
func countWhile[T any](list []T, in func(T) bool) int {
	return sort.Search(len(list), func(i int) bool { return !in(list[i]) })
}

// conditions holds the faults, operator actions and settings from a history's header and marks.
type conditions struct {
	// detailed is set if the history has the fields and marks of [history.Detail].
	detailed bool
	// extended is set if it also has the kinds of keys, chosen IDs, callers and permissions.
	extended bool
	// identifiesWrites is set if it also has the request IDs of writes, and the spec and usage that CreateKey asks for.
	identifiesWrites bool

	knowsHits  bool      // the recording shows which responses fault rules made up
	missedHits bool      // it should, but may lack some
	began      time.Time // the wall-clock time of its start, if it is known
	// unmarked is set for a recording of an earlier release, which says nothing of lag or of the
	// cluster's consistency level. A history that was written by hand has neither flag.
	unmarked bool
	// anyClient is set if such a recording was made at the gateway. Its requests may have named
	// another Region or account, and an operator may have promoted a replica.
	anyClient bool
	// fixedPrincipals is set if no user or role can have been deleted.
	fixedPrincipals bool
	// promptGrants is set if a new grant works at once: there was no delay of grants, lag profile or stale reads.
	promptGrants bool

	quietMarks []history.Mark // sorted
	clocks     []history.Mark // sorted
	resets     []interval
	restores   []history.Mark
	takeovers  []history.Mark // force-promote and fence
	bypasses   []history.Mark

	advances []interval // while the clock was being advanced
	faults   []interval // while an operator action, or any fault but lag or a rule, was active
	// disruptions holds the faults that can keep a Region from working: those of nodes and of the network.
	disruptions []interval
	rules       []interval // while a fault rule was active
	identity    []interval // while the identity file was being replaced
	aliasLag    []interval
	firstLag    int64
	firstSkew   int64 // from when a node's clock may be wrong
	firstShare  int64 // from when the identity file may share a key
}

// newConditions indexes the circumstances under which h was recorded, so that the checkers can allow for
// them. They come from its header and its marks. A mark is an annotation for a fault, an operator action, or
// the convergence of the Regions ("quiet").
func newConditions(h *history.History) *conditions {
	c := &conditions{detailed: h.Header.Detail > 0, began: h.Header.Began, firstLag: never, firstSkew: never}
	c.promptGrants = h.Header.NoGrantDelay // until a mark says otherwise
	c.extended = h.Header.Detail > history.Detail
	c.identifiesWrites = h.Header.Detail > history.Detail+1
	// A recording of an earlier release has a description (About) but no detail level, and lacks most marks.
	c.unmarked = !c.detailed && h.Header.About != ""
	atGateway := strings.HasPrefix(h.Header.About, "recorded at")
	c.anyClient = c.unmarked && atGateway // its requests may have named any Region or account
	for _, m := range h.Marks {
		if m.Text == history.Quiet {
			m.Since = cmp.Or(m.Since, m.At) // when the wait for convergence began
			c.quietMarks = append(c.quietMarks, m)
		}
		c.missedHits = c.missedHits || m.Text == history.HitsMissed
		if m.Scheduled != nil && m.Scheduled.Kind == "skew" { // the server cannot know of it
			c.firstSkew = min(c.firstSkew, m.At)
		}
	}
	c.knowsHits = atGateway || (h.Header.MarksHits && !c.missedHits)
	for _, m := range h.Spans() { // the faults and operator actions, each with its start and end
		if m.Kind == "request" && c.missedHits { // the rule may have hit any request
			m.Kind = history.KindBypass
		}
		c.add(m)
		if m.Kind == history.KindBypass && m.ID == 0 && m.Place == "" { // the history of faults is incomplete
			c.assumeEveryFault(intervalOf(m), h.Entries)
		}
	}
	if c.unmarked { // infer resets and recoveries, and assume that replication and aliases always lag
		for _, m := range inferredMarks(h.Entries) {
			c.add(m)
		}
		c.add(history.Mark{Kind: history.KindLag, At: always, Until: never, Aliases: true})
	}
	c.sortByTime()
	// No user or role can have been deleted if there were none at the start, and the identity file that defines
	// them was never replaced.
	c.fixedPrincipals = h.Header.NoIdentities && len(c.identity) == 0
	switch {
	case !h.Header.NoIdentities && !h.Header.NoShares:
		c.firstShare = always
	case len(c.identity) > 0:
		c.firstShare = c.identity[0].start
	default:
		c.firstShare = never
	}
	return c
}

// assumeEveryFault adds each kind of fault and operator action for a period of which they are unknown.
func (c *conditions) assumeEveryFault(iv interval, entries []history.Entry) {
	const anyAdvance = 100 * 365 * day
	for _, m := range []history.Mark{
		{Kind: history.KindClock, By: anyAdvance, Failed: true}, // so that no work must have been done
		{Kind: history.KindLag, Aliases: true},
		{Kind: history.KindRecover},
		{Kind: history.KindForcePromote},
		{Kind: "identity"},
		{Kind: "request"},
		{Kind: "partition"},
	} {
		m.At, m.Until = iv.start, iv.end
		c.add(m)
	}
	// No key may survive a reset, so that needs evidence.
	for _, m := range inferredMarks(entries) {
		if m.Kind == history.KindReset && iv.overlaps(intervalOf(m)) {
			c.add(m)
		}
	}
}

// sortByTime sorts the lists that are searched by time, and merges the overlapping intervals in each.
func (c *conditions) sortByTime() {
	byTime := func(a, b history.Mark) int { return cmp.Compare(a.At, b.At) }
	slices.SortFunc(c.quietMarks, byTime)
	slices.SortFunc(c.clocks, byTime)
	c.resets = merged(c.resets)
	c.advances = merged(c.advances)
	c.faults = merged(c.faults)
	c.disruptions = merged(c.disruptions)
	c.rules = merged(c.rules)
	c.identity = merged(c.identity)
	c.aliasLag = merged(c.aliasLag)
}

// add files mark m, the annotation of a fault or an operator action, in the list for its kind. If m can
// disturb the Regions, as most kinds can, its interval is also added to c.faults.
func (c *conditions) add(m history.Mark) {
	span := intervalOf(m)
	switch m.Kind {
	case history.KindBypass, history.KindGap: // writes that the recorder did not see, which are no disturbance
		c.bypasses = append(c.bypasses, m)
		if m.ID != 0 { // or a fault rule whose hits are unknown
			c.rules = append(c.rules, span)
		}
		return
	case "request": // a fault rule acts at the gateway, and cannot disturb the Regions
		c.rules = append(c.rules, span)
		return
	case history.KindClock: // an operator advanced the Regions' clocks
		c.clocks = append(c.clocks, m)
		c.advances = append(c.advances, span)
	case history.KindReset: // all data was erased
		c.resets = append(c.resets, span)
	case history.KindRestore, history.KindRecover: // a Region may have lost writes
		c.restores = append(c.restores, m)
	case history.KindFence, history.KindForcePromote: // a Region was declared lost, or a replica promoted
		c.takeovers = append(c.takeovers, m)
	case "identity": // the file that defines users and roles was replaced
		c.identity = append(c.identity, span)
	case history.KindLag: // configured delays of replication, and perhaps of alias changes
		c.firstLag = min(c.firstLag, m.At)
		c.promptGrants = false
		if m.Aliases {
			c.aliasLag = append(c.aliasLag, span)
		}
		return // it delays no request and no precheck
	case "consistency": // stale reads affect only clients
		c.promptGrants = false
	case "throttle": // and so do request quotas
	default:
		c.disruptions = append(c.disruptions, span)
	}
	c.faults = append(c.faults, span)
}

// inferredMarks finds the resets and recoveries in a recording that has no marks for them. It compares the
// session tokens, each a log ID and a sequence number, of a node's consecutive responses. The log ID
// changes after a recovery, and the sequence number starts again after a reset.
func inferredMarks(entries []history.Entry) []history.Mark {
	var marks []history.Mark
	hasSeveralNodes := withSeveralNodes(entries)
	previous := map[string]*history.Entry{} // by node
	for i := range entries {
		e := &entries[i]
		log, seq, ok := history.ParseSessionToken(e.Session)
		if !ok {
			continue
		}
		last := previous[e.Node]
		previous[e.Node] = e
		if last == nil || last.End >= e.Start { // concurrent requests have no known order
			continue
		}
		between := history.Mark{At: last.End + 1, Until: max(last.End+1, e.Start-1), Place: e.Region}
		lastLog, lastSeq, _ := history.ParseSessionToken(last.Session)
		switch {
		case e.Region != last.Region: // tokens of different Regions are not comparable
		case log != lastLog:
			between.Kind = history.KindRecover
			marks = append(marks, between)
		case seq < lastSeq && !hasSeveralNodes[e.Region]:
			// With several nodes, a decrease proves nothing: a follower also returns its leader's tokens.
			between.Kind = history.KindReset
			marks = append(marks, between)
		}
	}
	return marks
}

// untilQuiet returns the interval from the start of m until its effects have reached every Region.
func (c *conditions) untilQuiet(m history.Mark) interval {
	for _, quiet := range c.quietMarks {
		if quiet.Since >= m.Until {
			return interval{m.At, max(m.Until, quiet.At-1)}
		}
	}
	return interval{m.At, never}
}
