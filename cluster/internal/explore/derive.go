package explore

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/rules"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/stale"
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
func derive(calls []Call, surviveOutage []string) (all []candidate) {
	matched := map[Fault]int{} // number of requests that each fault's rule has matched so far
	lastWrite := ""
	for i, c := range calls {
		site := callSite{c.Operation, strings.Join(c.fields, ","), lastWrite}
		if c.mutating() && c.Error == "" {
			lastWrite = c.Operation
		}
		offer := func(possible bool, f Fault) {
			key := f
			f.Skip = matched[key]
			matched[key]++
			if possible && c.Injected == "" { // the command's own fault rules are left alone
				all = append(all, candidate{f, i, site})
			}
		}
		offerOnce := func(possible bool, f Fault) {
			if possible && c.Injected == "" && matched[f] == 0 {
				offer(true, f)
			}
		}
		at := func(kind Kind, code string) Fault {
			return Fault{Kind: kind, Operation: c.Operation, Region: c.Region, Error: code}
		}
		var offered []Fault
		for n, alt := range c.alternatives {
			for _, cause := range causes(alt) {
				// A rule without an error code matches any alternative and takes the newest.
				for _, code := range []string{alt.Error, ""} {
					f := at(StaleRead, code)
					f.After = cause
					if !slices.Contains(offered, f) {
						offered = append(offered, f)
						offer(code == alt.Error && f.selects(c.alternatives) == n, f)
					}
				}
			}
		}
		offer(c.mutating() && c.Error == "", at(LostResponse, ""))
		offer(true, at(TransientError, kmsapi.ThrottlingException))
		offer(true, at(TransientError, kmsapi.KMSInternalException))
		offer(true, at(LastingError, ""))
		offer(true, Fault{Kind: Outage, Region: c.Region})
		offer(slices.Contains(surviveOutage, c.Region), Fault{Kind: Outage, Region: c.Region, Mode: rules.ModeRefuse})
		offerOnce(slices.Contains(surviveOutage, c.Region), Fault{Kind: SilentRegion, Region: c.Region})

		succeeded := c.Error == ""
		if c.aliases != nil {
			offer(succeeded && aliasMoveMatters(calls, i), Fault{Kind: AliasMoved, Operation: c.Operation})
		}
		offerOnce(succeeded && c.startsLongList(), Fault{Kind: ShortPage, Operation: c.Operation})
		offerOnce(succeeded && c.canLag, Fault{Kind: Lag})
		offerOnce(c.seesRole, Fault{Kind: PrimaryMoved})
		createsAlias := succeeded && c.Operation == "CreateAlias"
		offerOnce(createsAlias && slices.ContainsFunc(calls[:i], createsKey), Fault{Kind: TwoInstances})
	}
	for _, region := range slices.Compact(slices.Sorted(slices.Values(surviveOutage))) {
		if f := (Fault{Kind: Outage, Region: region}); matched[f] == 0 {
			all = append(all, candidate{Fault: f, call: -1})
		}
	}
	return all
}

func createsKey(c Call) bool { return c.Operation == "CreateKey" && c.Error == "" }

// aliasMoveMatters reports whether the command could notice that an alias moved just before call i.
// That takes something from the old key: a ciphertext or signature, or the result of an earlier call.
func aliasMoveMatters(calls []Call, i int) bool {
	c := calls[i]
	usesAlias := func(x Call) bool {
		return slices.ContainsFunc(x.aliases, func(alias ref) bool { return slices.Contains(c.aliases, alias) })
	}
	if slices.Contains([]string{"Decrypt", "ReEncrypt", "Verify", "VerifyMac"}, c.Operation) {
		return true
	}
	if slices.ContainsFunc(calls[:i], usesAlias) {
		return true
	}
	// An earlier call may have used the key by its ID. A repetition of this call tests that too.
	repeats := func(x Call) bool { return x.Operation == c.Operation && usesAlias(x) }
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

// followUps returns the faults that the run of c makes worth trying. If the command polled its way
// past a stale read, it may still give up too early. If it repeated a call after a lasting error,
// it may never give up, which an outage from that call on reveals. If the SDK did not retry a
// transient error, the command handles errors itself, and may do so differently for each error and
// call site.
func followUps(c candidate, r *Run, calls, baseline []Call, all []candidate) []candidate {
	first := slices.IndexFunc(calls, func(x Call) bool { return x.Faulted })
	if first < 0 {
		return nil
	}
	hit := calls[first]
	count := func(calls []Call) (n int) {
		for _, x := range calls {
			if x.Operation == hit.Operation && x.Region == hit.Region {
				n++
			}
		}
		return n
	}
	isRetry := func(x Call) bool { return x.invocationID == hit.invocationID }
	retriedBySDK := hit.invocationID != "" && slices.ContainsFunc(calls[first+1:], isRetry)
	switch {
	case c.Kind == StaleRead && !c.Repeat && r.Verdict == Passed && count(calls) > count(baseline):
		c.Repeat = true
		return []candidate{c}
	case c.Kind == LastingError && r.Verdict == Passed && count(calls) > count(baseline):
		return slices.DeleteFunc(slices.Clone(all), func(x candidate) bool { return x.Kind != Outage || x.call != c.call })
	case c.Kind == TransientError && !retriedBySDK:
		return slices.DeleteFunc(firstOfEach(all, func(*candidate) {}), func(x candidate) bool {
			return x.Kind != TransientError || (x.Error != c.Error && x.call != c.call)
		})
	}
	return nil
}
