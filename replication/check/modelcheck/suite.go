package modelcheck

import "slices"

// SuiteRegions returns the Regions of [Suite], which documents call A, B, C and D.
func SuiteRegions() []string {
	return []string{"us-east-1", "eu-west-1", "ap-southeast-2", "ca-central-1"}
}

// SuiteOptions sizes a [Suite].
type SuiteOptions struct {
	Calls, Members int
	Replicate      bool // the calls include ReplicateKey to one more Region
}

// Suite returns a search for every multiset of concurrent calls on a key whose primary is in the first Region.
//
// The setup schedules the deletion that a CancelKeyDeletion needs, unless one of the calls does. A
// race that involves a deletion appears twice, without and then with Expiry. The searches share
// a cache, so they must not run concurrently.
func Suite(s SuiteOptions) (all []Config) {
	names := SuiteRegions()
	// choose extends chosen in every way with calls from rest, which may repeat but keep their order.
	var choose func(chosen, rest []Call)
	choose = func(chosen, rest []Call) {
		if len(chosen) == s.Calls {
			all = append(all, suiteConfigs(chosen, s.Members)...)
			return
		}
		for i, c := range rest {
			choose(append(slices.Clip(chosen), c), rest[i:])
		}
	}
	choose(nil, suiteCalls(s.Members, s.Replicate))
	models := map[int]*model{s.Members: newModel(names[:s.Members]), s.Members + 1: newModel(names[:s.Members+1])}
	for i := range all {
		all[i].model = models[len(all[i].Regions)]
	}
	return all
}

// suiteCalls returns the calls that can race in a [Suite].
func suiteCalls(members int, replicate bool) []Call {
	names := SuiteRegions()
	var alphabet []Call
	for _, replica := range names[1:members] {
		alphabet = append(
			alphabet,
			Call{Region: names[0], Operation: Update, Target: replica},
			Call{Region: replica, Operation: Update, Target: names[0]},
		)
	}
	for _, operation := range []string{Replicate, Schedule, Cancel, Disable, Rotate} {
		for _, name := range names[:members] {
			switch {
			case operation != Replicate:
				alphabet = append(alphabet, Call{Region: name, Operation: operation})
			case replicate:
				alphabet = append(alphabet, Call{Region: name, Operation: operation, Target: names[members]})
			}
		}
	}
	return alphabet
}

func suiteConfigs(calls []Call, members int) []Config {
	names := SuiteRegions()
	c := Config{Regions: names[:members], Calls: calls, Setup: []Call{{Region: names[0], Operation: Create}}}
	for _, replica := range names[1:members] {
		c.Setup = append(c.Setup, Call{Region: names[0], Operation: Replicate, Target: replica})
	}
	for _, name := range names[:members] {
		schedule := Call{Region: name, Operation: Schedule}
		if slices.Contains(calls, Call{Region: name, Operation: Cancel}) && !slices.Contains(calls, schedule) {
			c.Setup = append(c.Setup, schedule)
		}
	}
	if slices.ContainsFunc(calls, func(c Call) bool { return c.Operation == Replicate }) {
		c.Regions = names[:members+1]
	}
	if !slices.ContainsFunc(slices.Concat(c.Setup, calls), func(c Call) bool { return c.Operation == Schedule }) {
		return []Config{c}
	}
	expiring := c
	expiring.Expiry = true
	return []Config{c, expiring}
}
