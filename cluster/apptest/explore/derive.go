package explore

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/stale"
)

// A candidate is a fault that AWS could produce at one call of the baseline.
type candidate struct {
	Fault
	call int // index of the call, or -1
	site callSite
}

// A callSite approximates the place in the program that made a call, which the server cannot see.
// It separates the first page of a listing from later ones, and a lookup before a change from a
// check after it, but not the iterations of a loop.
type callSite struct {
	operation string
	fields    string // names of the request's fields
	lastWrite string // the operation of the latest successful write
}

// derive returns every fault that is possible at the calls, in call order. The outage of a Region in
// surviveOutage is possible even if no call goes there.
func derive(calls []Call, surviveOutage []string) []candidate {
	d := deriver{calls: calls, matched: map[Fault]int{}}
	lastWrite := ""
	for i, c := range calls {
		d.index = i
		d.site = callSite{operation: c.Operation, fields: strings.Join(c.fields, ","), lastWrite: lastWrite}
		d.offerStaleReads(c)
		d.offerFailures(c, slices.Contains(surviveOutage, c.Region))
		d.offerEnvironmentChanges(c)
		if c.mutating() && c.Error == "" {
			lastWrite = c.Operation
		}
	}
	for _, region := range slices.Compact(slices.Sorted(slices.Values(surviveOutage))) {
		outage := Fault{Kind: Outage, Region: region}
		if d.matched[outage] == 0 {
			d.candidates = append(d.candidates, candidate{Fault: outage, call: -1})
		}
	}
	return d.candidates
}

// A deriver collects the candidates of a baseline, one call at a time.
//
// A fault selects its call by skipping a number of matching requests. The deriver must therefore count
// every request that a fault's rule matches, including those at which the fault is impossible.
type deriver struct {
	calls      []Call
	index      int           // of the current call
	site       callSite      // of the current call
	matched    map[Fault]int // number of requests that each fault's rule has matched so far
	candidates []candidate
}

// offer counts the current call as a match of f, and adds f as a candidate there if it is possible.
func (d *deriver) offer(possible bool, f Fault) {
	skip := d.matched[f]
	d.matched[f]++
	if possible && !d.injectedByCommand() {
		f.Skip = skip
		d.candidates = append(d.candidates, candidate{Fault: f, call: d.index, site: d.site})
	}
}

// offerOnce adds f as a candidate only at the first call at which it is possible.
func (d *deriver) offerOnce(possible bool, f Fault) {
	if possible && !d.injectedByCommand() && d.matched[f] == 0 {
		d.offer(true, f)
	}
}

// injectedByCommand reports whether one of the command's own fault rules hit the current call. Such a call
// is left alone.
func (d *deriver) injectedByCommand() bool { return d.calls[d.index].Injected != "" }

// offerStaleReads offers a stale read for each earlier state that c could have seen.
func (d *deriver) offerStaleReads(c Call) {
	offered := map[Fault]bool{}
	for n, alt := range c.alternatives {
		for _, cause := range causes(alt) {
			// A rule without an error code matches any alternative and takes the newest.
			for _, code := range []string{alt.Error, ""} {
				f := Fault{Kind: StaleRead, Operation: c.Operation, Region: c.Region, Error: code, After: cause}
				if offered[f] {
					continue
				}
				offered[f] = true
				servesAlt := code == alt.Error && f.selects(c.alternatives) == n
				d.offer(servesAlt, f)
			}
		}
	}
}

// offerFailures offers the errors and outages at c. mustSurvive is set if the command must survive an
// outage of c's Region.
func (d *deriver) offerFailures(c Call, mustSurvive bool) {
	atCall := func(kind Kind, code string) Fault {
		return Fault{Kind: kind, Operation: c.Operation, Region: c.Region, Error: code}
	}
	d.offer(c.mutating() && c.Error == "", atCall(LostResponse, ""))
	d.offer(true, atCall(TransientError, kmsapi.ThrottlingException))
	d.offer(true, atCall(TransientError, kmsapi.KMSInternalException))
	d.offer(true, atCall(LastingError, ""))
	d.offer(true, Fault{Kind: Outage, Region: c.Region})
	d.offer(mustSurvive, Fault{Kind: Outage, Region: c.Region, Mode: rules.ModeRefuse})
	d.offerOnce(mustSurvive, Fault{Kind: SilentRegion, Region: c.Region})
}

// offerEnvironmentChanges offers the faults at c in which KMS works, but differs from the baseline.
func (d *deriver) offerEnvironmentChanges(c Call) {
	succeeded := c.Error == ""
	if c.aliases != nil {
		d.offer(succeeded && aliasMoveMatters(d.calls, d.index), Fault{Kind: AliasMoved, Operation: c.Operation})
	}
	d.offerOnce(succeeded && c.startsLongList(), Fault{Kind: ShortPage, Operation: c.Operation})
	d.offerOnce(succeeded && c.canLag, Fault{Kind: Lag})
	d.offerOnce(c.seesRole, Fault{Kind: PrimaryMoved})
	createsAlias := succeeded && c.Operation == "CreateAlias"
	d.offerOnce(createsAlias && slices.ContainsFunc(d.calls[:d.index], createsKey), Fault{Kind: TwoInstances})
}

func createsKey(c Call) bool { return c.Operation == "CreateKey" && c.Error == "" }

// aliasMoveMatters reports whether the command could notice that an alias moved just before call i.
// That takes something from the old key: a ciphertext or signature, or the result of an earlier call.
func aliasMoveMatters(calls []Call, i int) bool {
	c := calls[i]
	usesAlias := func(other Call) bool {
		return slices.ContainsFunc(other.aliases, func(alias ref) bool { return slices.Contains(c.aliases, alias) })
	}
	if slices.Contains([]string{"Decrypt", "ReEncrypt", "Verify", "VerifyMac"}, c.Operation) {
		return true
	}
	if slices.ContainsFunc(calls[:i], usesAlias) {
		return true
	}
	// An earlier call may have used the key by its ID. A repetition of this call tests that too.
	repeats := func(other Call) bool { return other.Operation == c.Operation && usesAlias(other) }
	return i > 0 && !slices.ContainsFunc(calls[i+1:], repeats)
}

// causes returns the KMS operations whose change an alternative hides. A change that arrived from
// another Region has the cause "", and a purely internal one has none.
func causes(alt stale.Alternative) []string {
	list := slices.DeleteFunc(slices.Clone(alt.Causes), func(name string) bool {
		op, ok := kmsapi.Lookup(name)
		return !ok || op.ReadOnly()
	})
	if len(list) == 0 && slices.Contains(alt.Causes, "ReceiveRecord") {
		return []string{""}
	}
	return list
}

// selects returns the index of the alternative that a stale read's rule serves, or -1.
func (f Fault) selects(alternatives []stale.Alternative) int {
	return slices.IndexFunc(alternatives, func(a stale.Alternative) bool {
		return (f.After == "" || slices.Contains(a.Causes, f.After)) && (f.Error == "" || f.Error == a.Error)
	})
}

// firstOfEach keeps the first candidate of each equivalence class. Two candidates are equivalent if
// they differ only in their call, and in the fields that ignore clears.
func firstOfEach(all []candidate, ignore func(*candidate)) []candidate {
	seen := map[candidate]bool{}
	return slices.DeleteFunc(slices.Clone(all), func(c candidate) bool {
		c.call, c.Skip = 0, 0
		ignore(&c)
		duplicate := seen[c]
		seen[c] = true
		return duplicate
	})
}

// oncePerCallSite drops the repetitions of a fault at one place in the command's code, as in a loop.
func oncePerCallSite(all []candidate) []candidate {
	ignoreNothing := func(*candidate) {}
	return firstOfEach(all, ignoreNothing)
}

// prune drops the faults that are likely to exercise the same code as an earlier one. Lost responses,
// throttling, lasting errors and outages that must be survived are tried once per call site.
func prune(all []candidate, surviveOutage []string) []candidate {
	return firstOfEach(all, func(c *candidate) {
		switch {
		case c.Kind == TransientError && c.Error != kmsapi.ThrottlingException:
			// Throttling shows whether each call site's client retries, and an SDK retries both errors alike.
			c.Operation, c.Region, c.site = "", "", callSite{}
		case c.Kind == StaleRead, // the hidden change already separates the calls
			c.Kind == AliasMoved,
			c.Kind == Outage && !slices.Contains(surviveOutage, c.Region):
			c.site = callSite{}
		}
	})
}

// followUps returns further faults to try, given how the user's command reacted to the fault c in run r.
// calls are the KMS calls of that run, and baseline those of the run without faults. The follow-ups are
// variants of c, or come from all, the list of every possible fault.
func followUps(c candidate, r *Run, calls, baseline []Call, all []candidate) []candidate {
	first := slices.IndexFunc(calls, func(call Call) bool { return call.Faulted })
	if first < 0 {
		return nil
	}
	hit := calls[first] // the first call that the fault affected
	countLikeHit := func(calls []Call) (n int) {
		for _, x := range calls {
			if x.Operation == hit.Operation && x.Region == hit.Region {
				n++
			}
		}
		return n
	}
	isRetry := func(call Call) bool { return call.invocationID == hit.invocationID } // an SDK's retries share this ID
	retriedBySDK := hit.invocationID != "" && slices.ContainsFunc(calls[first+1:], isRetry)
	passedByRepeating := r.Verdict == Passed && countLikeHit(calls) > countLikeHit(baseline)
	switch {
	case c.Kind == StaleRead && !c.Repeat && passedByRepeating:
		// The command polled past one stale response, but may give up too early. Stay stale for several polls.
		c.Repeat = true
		return []candidate{c}
	case c.Kind == LastingError && passedByRepeating:
		// The command repeats a failed call, perhaps forever. An outage from that call on reveals that.
		return filter(all, func(other candidate) bool { return other.Kind == Outage && other.call == c.call })
	case c.Kind == TransientError && !retriedBySDK:
		// The command handles errors itself, perhaps differently for each error and place in its code. Try
		// this error once at every call site, and every error at this call.
		return filter(oncePerCallSite(all), func(other candidate) bool {
			return other.Kind == TransientError && (other.Error == c.Error || other.call == c.call)
		})
	}
	return nil
}

// filter returns a new slice with the items for which keep returns true.
func filter[T any](items []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool { return !keep(item) })
}
