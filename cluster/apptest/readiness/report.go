package readiness

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region"
)

// Results of a group. A finding has Fails or unknown, and the report one of the first three.
const (
	Works      = "works"
	Fails      = "fails"
	unknown    = "unknown"
	notCounted = "apart"    // does not count toward the result; the group has the reason, or an assumption lists it
	keyRetired = "left-out" // the key is no longer in use in the source Region
)

// Report is the result of [Run].
type Report struct {
	Options
	Result      string              `json:"result"`
	Records     int                 `json:"records"` // all that were read
	From        string              `json:"from"`    // the times of the first and the last request
	To          string              `json:"to"`
	Requests    map[string]int      `json:"requests"` // by result
	Findings    []*Finding          `json:"findings"`
	Groups      []*Group            `json:"groups"`
	TargetARNs  map[string][]string `json:"arns"`     // the target's ARN for each one that clients send
	RequiredIAM map[string][]string `json:"iam"`      // by caller, what its IAM policies must allow
	Warnings    map[string][]string `json:"warnings"` // the differences of the multi-Region keys that no result covers
	Notes       []string            `json:"notes"`

	Totals      Totals        `json:"totals"`
	Assumptions []*Assumption `json:"assumptions"`
	// OtherOperations counts the requests that manage a key, by operation. They are not evaluated, and in no group.
	OtherOperations map[string]int `json:"otherOperations"`

	// SingleRegion counts the requests that services made for callers with single-Region keys, which are apart.
	SingleRegion struct {
		Requests int `json:"requests"`
		Keys     int `json:"keys"`
	} `json:"singleRegion"`
}

// A Finding is an obstacle in the target Region.
type Finding struct {
	Result   string   `json:"result"`
	Cause    string   `json:"cause"`
	Key      string   `json:"key,omitempty"`
	Message  string   `json:"message"`
	Fix      string   `json:"fix"`
	Requests int      `json:"requests"`
	Groups   []*Group `json:"groups"`
}

// A Group is a set of requests that no policy or grant tells apart.
type Group struct {
	Requests  int    `json:"requests"`
	Caller    string `json:"caller"`
	Via       string `json:"via,omitempty"` // the AWS service that sent the requests for the caller
	Operation string `json:"operation"`
	Keys      []*Use `json:"keys"` // one, or the source and destination of ReEncrypt
	Result    string `json:"result"`
	Reason    string `json:"reason,omitempty"` // why the requests are not evaluated

	callerID           string // unique ID of the user or role
	crossAccountRecord bool   // the key owner's record of a cross-account request, which lacks the caller's ARN
	sessionPolicy      bool
	byService          bool // the caller is a service or its service-linked role
	premises           []premise
}

// isGrantOrService reports whether the requests are CreateGrant or a service's own. Their records often lack facts that
// nobody can supply, so an obstacle counts only if it provably exists in the target Region alone.
func (g *Group) isGrantOrService() bool { return g.byService || g.Operation == "CreateGrant" }

// A Use is the part of a request that concerns one key.
type Use struct {
	Name    string            `json:"name,omitempty"` // as sent
	ARN     string            `json:"arn,omitempty"`
	Context map[string]string `json:"context,omitempty"` // one request's values for the pairs that are tested

	key              arn.Key
	alias            string
	request          region.RecordedRequest // without the fields that depend on the Region
	predictions      []region.Prediction    // of the source and the target
	lacksMaterial    bool                   // the target lacks the ciphertext's key material
	incomplete       bool                   // the record lacks the request's parameters
	viaService       bool                   // a service sent it, and would name its resource in the target Region
	contextRewritten bool                   // that changes the encryption context
}

// summarize diagnoses the groups and completes the report.
func (c *check) summarize() {
	slices.SortStableFunc(c.Groups, func(a, b *Group) int { return b.Requests - a.Requests })
	if c.Requests[unknown] > 0 { // so far, only those beyond maxGroups
		c.Notes = append(c.Notes, "only 20,000 distinct requests were evaluated, and the rest are unknown")
	}
	if c.Requests[notCounted] > 0 { // likewise
		c.Notes = append(c.Notes, "only 10,000 distinct requests of services and for new grants were evaluated")
	}
	used, inDoubt, singleRegion := map[arn.Key]bool{}, map[arn.Key]bool{}, map[arn.Key]bool{}
	for _, g := range c.Groups {
		for _, u := range g.Keys {
			switch {
			case u.predictions != nil:
				g.Result = cmp.Or(g.Result, Works)
				(&diagnosis{check: c, Use: u, group: g}).run()
				used[u.key] = used[u.key] || !g.isGrantOrService()
				inDoubt[u.key] = inDoubt[u.key] || g.Result == notCounted
			case g.Reason == servicesOwn && g.Operation != "DescribeKey":
				inDoubt[u.key] = true
			case g.Reason == servicesSingleRegion && !arn.IsMultiRegion(u.key.ID):
				singleRegion[u.key] = true
			}
		}
		if g.Reason == servicesSingleRegion {
			c.SingleRegion.Requests += g.Requests
		}
		c.Requests[g.Result] += g.Requests
	}
	c.SingleRegion.Keys = len(singleRegion)
	c.countTotals()
	c.Findings = slices.AppendSeq(c.Findings, maps.Values(c.findings))
	slices.SortFunc(c.Findings, func(a, b *Finding) int {
		return cmp.Or(b.Requests-a.Requests, cmp.Compare(a.Message+a.Fix+a.Key, b.Message+b.Fix+b.Key))
	})
	for _, k := range c.source {
		covered := used[k.key] && !inDoubt[k.key]
		if !covered && c.reports(k) && arn.IsMultiRegion(k.key.ID) && !c.retired(k.key) {
			addToSet(c.Warnings, k.key.String(), c.differences(k, c.target.find(k.key))...)
		}
	}
	// Auxiliary requests can fail the check, but cannot pass it: the log may lack the clients' requests.
	worksForClient := func(g *Group) bool { return g.Result == Works && !g.isGrantOrService() }
	clientWorks := slices.ContainsFunc(c.Groups, worksForClient)
	switch {
	case c.Requests[Fails] > 0:
		c.Result = Fails
	case c.Requests[unknown] > 0:
		c.Result = unknown
	case clientWorks && !c.AssumeIAM && slices.ContainsFunc(c.Groups, (*Group).restsOnUnknownIAM):
		c.Result = unknown
		c.Notes = append(c.Notes, "the result is unknown, because IAM policies were assumed: "+
			"define each caller in an identity file (--identity), or accept that with --assume-iam")
	case clientWorks:
		c.Result = Works
	case c.Requests[Works] > 0:
		c.Notes = append(c.Notes, "the result is unknown: apart from CreateGrant, no client has used a key")
	}
	slices.Sort(c.Notes)
	c.Notes = slices.Compact(c.Notes)
}

func addToSet(sets map[string][]string, name string, values ...string) {
	if len(values) > 0 {
		sets[name] = slices.Compact(slices.Sorted(slices.Values(append(sets[name], values...))))
	}
}

// Text renders the report. A positive limit caps the length of each list.
func (r *Report) Text(limit int) string {
	var b strings.Builder
	line := func(format string, args ...any) { escape.Fprintf(&b, format+"\n", args...) }
	shown := func(n int) int {
		if limit > 0 && n > limit {
			line("  (the first %d of %d: use --limit 0 or -o json to show all)", limit, n)
			return limit
		}
		return n
	}
	table := func(groups []*Group) {
		b.WriteString(view.Table(func(row func(string, ...any)) {
			for _, g := range groups[:shown(len(groups))] {
				name := cmp.Or(g.Keys[0].Name, g.Keys[0].key.ID, "-")
				row("  %d\t%s\t%s\t%s", g.Requests, g.Operation, name, g.details())
			}
		}))
	}
	if n := r.Requests; n[Works]+n[Fails]+n[unknown] == 0 {
		line("nothing to evaluate in %s: no client has used a key in %s", view.Count(r.Records, "record"), r.Source)
	} else {
		line("%s in %s, %s to %s", view.Count(n[Works]+n[Fails]+n[unknown], "request"), r.Source, r.From, r.To)
		line("in %s: %d would work, %d would fail, %d unknown", r.Target, n[Works], n[Fails], n[unknown])
	}
	if n := r.Totals; n != (Totals{}) {
		line("of all requests: %d proved, %d assumed, %d failing, %d unknown, %d not evaluated",
			n.Proved, n.Assumed, n.Fails, n.Unknown, n.NotEvaluated)
	}
	if n := r.SingleRegion; n.Requests > 0 {
		line("not counted: %s that services made with %s",
			view.Count(n.Requests, "request"), view.Count(n.Keys, "single-Region key"))
	}
	for _, f := range r.Findings[:shown(len(r.Findings))] {
		line("\n%s (%s): %s", f.Result, view.Count(f.Requests, "request"), f.Message)
		table(f.Groups)
		line("  fix: %s", f.Fix)
	}
	for _, a := range r.Assumptions[:shown(len(r.Assumptions))] {
		line("\nassumed (%s): %s", view.Count(a.Requests, "request"), a.Message)
		if a.Name == unproved {
			table(a.Groups)
		}
	}
	if n := r.Totals.NotEvaluated; n > 0 {
		line("\nnot evaluated (%s):", view.Count(n, "request"))
		table(slices.DeleteFunc(slices.Clone(r.Groups), func(g *Group) bool { return g.Reason == "" }))
		for _, name := range slices.Sorted(maps.Keys(r.OtherOperations))[:shown(len(r.OtherOperations))] {
			line("  %d  %s  key management", r.OtherOperations[name], name)
		}
	}
	section := func(title string, lists map[string][]string) {
		if len(lists) > 0 {
			line("\n%s:", title)
		}
		for _, name := range slices.Sorted(maps.Keys(lists))[:shown(len(lists))] {
			line("  %s", name)
			for _, item := range lists[name][:shown(len(lists[name]))] {
				line("    %s", item)
			}
		}
	}
	section("clients must replace these ARNs", r.TargetARNs)
	section("check that each caller's IAM policies allow", r.RequiredIAM)
	section("warning: multi-Region keys differ in ways that the evaluated requests may not show", r.Warnings)
	for _, note := range r.Notes[:shown(len(r.Notes))] {
		line("note: %s", note)
	}
	return b.String()
}

// details returns the caller, and what else distinguishes the group.
func (g *Group) details() string {
	parts := []string{g.Caller}
	if g.Via != "" && g.Via != g.Caller {
		parts[0] += " via " + g.Via
	}
	for i, u := range g.Keys {
		if i > 0 {
			parts = append(parts, "to "+u.Name)
		}
		if len(u.Context) > 0 {
			parts = append(parts, jsonText(u.Context))
		}
	}
	return strings.TrimSpace(strings.Join(append(parts, g.Reason), "  "))
}
