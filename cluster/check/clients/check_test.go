package clients

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// TestSequentialServicePasses checks that no checker reports a violation for a linearizable
// reference service.
func TestSequentialServicePasses(t *testing.T) {
	for seed := range uint64(20) {
		h := newFakeService(seed).fill(1500)
		for _, v := range CheckAll(h, Options{}) {
			if !v.OK() {
				t.Fatalf("seed %d:\n%s", seed, v)
			}
			if v.Checker == "linearizable" && v.Checked < 1300 {
				t.Fatalf("seed %d: only %d calls checked", seed, v.Checked)
			}
		}
	}
}

// TestInjectedAnomalies adds a few requests to a long, valid history. The linearizability checker
// must flag only the invalid cases, with a counterexample no larger than the addition.
func TestInjectedAnomalies(t *testing.T) {
	const us = "eu-west-1" // a Region that the generated history does not use
	key := func(request history.Request) history.Request { request.Key = "new"; return request }
	make1 := call("x", us, "", "CreateKey", 1, 2, history.Request{Description: "one"}, history.Response{Key: "new", State: stateEnabled, Material: "m1"})
	describe := func(start int64, resp history.Response) history.Entry {
		resp.Key = "new"
		return call("y", us, "strong", "DescribeKey", start, start+1, key(history.Request{}), resp)
	}
	do := func(op string, start int64) history.Entry {
		return call("x", us, "", op, start, start+1, key(history.Request{Description: "two"}), history.Response{})
	}
	lost := do("UpdateKeyDescription", 3)
	lost.Outcome = history.Unknown
	dataKey := func(start int64, material string) history.Entry {
		return call("y", us, "strong", "GenerateDataKey", start, start+1, key(history.Request{}), history.Response{Key: "new", Material: material})
	}
	alias := func(op string, start int64) history.Entry {
		return call("x", us, "", op, start, start+1, history.Request{Alias: "alias/new", Target: "new"}, history.Response{})
	}
	grant := history.Response{Grant: "g"}
	replica := func(op string, start int64, code string) history.Entry {
		e := call("y", us, "strong", op, start, start+1, history.Request{Key: "mrk-new"}, history.Response{Key: "mrk-new", State: stateEnabled, MultiRegion: true})
		if code != "" {
			e.Outcome, e.Code, e.Response = history.Rejected, code, history.Response{}
		}
		return e
	}
	one, two := history.Response{State: stateEnabled, Description: "one", Material: "m1"}, history.Response{State: stateEnabled, Description: "two", Material: "m1"}
	for _, tc := range []struct {
		name  string
		calls []history.Entry
		found bool
	}{
		{"stale read", []history.Entry{make1, do("UpdateKeyDescription", 3), describe(5, one)}, true},
		{"read concurrent with a write of unknown outcome", []history.Entry{make1, lost, describe(5, one), describe(7, two)}, false},
		{"write of unknown outcome appears and disappears", []history.Entry{make1, lost, describe(5, two), describe(7, one)}, true},
		{"an acknowledged write that is lost", []history.Entry{make1, do("DisableKey", 3), describe(5, one)}, true},
		{"encryption under a disabled key", []history.Entry{make1, do("DisableKey", 3), dataKey(5, "m1")}, true},
		{"a rotation in progress", []history.Entry{make1, do("RotateKeyOnDemand", 3), dataKey(5, "m1"), dataKey(7, "m2")}, false},
		{"one request that rotates twice", []history.Entry{make1, do("RotateKeyOnDemand", 3), dataKey(5, "m2"), dataKey(7, "m3")}, true},
		{"data key under retired material", []history.Entry{
			make1, do("RotateKeyOnDemand", 3), do("RotateKeyOnDemand", 5), dataKey(7, "m2"), dataKey(9, "m1"),
		}, true},
		{"an import that enables a key", []history.Entry{do("DisableKey", 3), do("ImportKeyMaterial", 5), dataKey(7, "m1")}, false},
		{"a rotation that is undone", []history.Entry{make1, do("RotateKeyOnDemand", 3), dataKey(5, "m2"), dataKey(7, "m1")}, true},
		{"alias created twice", []history.Entry{alias("CreateAlias", 3), alias("CreateAlias", 5)}, true},
		{"alias created, deleted and re-created", []history.Entry{alias("CreateAlias", 3), alias("DeleteAlias", 5), alias("CreateAlias", 7)}, false},
		{"a revoked grant that is listed", []history.Entry{
			call("x", us, "", "CreateGrant", 3, 4, key(history.Request{}), grant),
			call("x", us, "", "RevokeGrant", 5, 6, key(history.Request{Grant: "g"}), history.Response{}),
			call("y", us, "strong", "ListGrants", 7, 8, key(history.Request{}), history.Response{Grants: []string{"g"}}),
		}, true},
		{"replica appears later", []history.Entry{replica("ScheduleKeyDeletion", 3, kmsapi.NotFoundException), replica("DescribeKey", 5, "")}, false},
		{"a deleted replica that returns", []history.Entry{
			replica("DescribeKey", 3, ""), replica("ScheduleKeyDeletion", 5, ""), replica("DescribeKey", 7, kmsapi.NotFoundException), replica("DescribeKey", 9, ""),
		}, true},
		{"a replica that is gone without a deletion", []history.Entry{replica("DescribeKey", 3, ""), replica("DescribeKey", 5, kmsapi.NotFoundException)}, true},
		{"a replica whose deletion was cancelled and that is gone", []history.Entry{
			replica("ScheduleKeyDeletion", 3, ""), replica("CancelKeyDeletion", 5, ""), replica("DescribeKey", 7, kmsapi.NotFoundException),
		}, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h := newFakeService(7).fill(500)
			for _, e := range tc.calls { // shift them to the middle of the history
				e.Start, e.End = e.Start*100+20_000, e.End*100+20_000
				h.Entries = append(h.Entries, e)
			}
			slices.SortStableFunc(h.Entries, func(x, y history.Entry) int { return cmp.Compare(x.End, y.End) })
			v := Linearizable(h, Options{})
			if tc.found != (v.Violation != "") {
				t.Fatalf("violation %q", v.Violation)
			}
			if len(v.Example) > len(tc.calls) {
				t.Errorf("an example of %d calls:\n%s", len(v.Example), v)
			}
		})
	}
}

// historyOf returns a history that contains the given requests.
func historyOf(entries ...history.Entry) *history.History {
	return &history.History{Header: history.Header{Format: 1}, Entries: entries}
}

func call(client, region, level, op string, start, end int64, request history.Request, response history.Response) history.Entry {
	return history.Entry{
		Client: client, Region: region, Level: level, Operation: op, Start: start, End: end, Outcome: history.OK, Request: request, Response: response,
	}
}

// withTokens sets the session tokens that a request sent and received.
func withTokens(e history.Entry, sent, given string) history.Entry {
	e.SentToken, e.Session = sent, given
	return e
}

// TestCheckers runs the session, staleness, decryption and convergence checkers on small valid and
// invalid histories.
func TestCheckers(t *testing.T) {
	const us, eu = "us-east-1", "eu-west-1"
	make1 := call("a", us, "", "CreateKey", 1, 2, history.Request{Description: "one"}, history.Response{Key: "k", State: stateEnabled})
	write2 := call("a", us, "", "UpdateKeyDescription", 3, 4, history.Request{Key: "k", Description: "two"}, history.Response{})
	read := func(client, level string, start int64, text string) history.Entry {
		return call(client, us, level, "DescribeKey", start, start+1, history.Request{Key: "k"}, history.Response{Key: "k", State: stateEnabled, Description: text})
	}
	encrypt := call("a", us, "", "Encrypt", 5, 6, history.Request{Key: "k", Plain: "p"}, history.Response{Key: "k", Blob: "b"})
	decrypt := call("b", eu, "", "Decrypt", 7, 8, history.Request{Blob: "b"}, history.Response{Key: "k", Plain: "p"})
	other, unrecognised := decrypt, decrypt
	other.Response.Plain = "q"
	unrecognised.Outcome, unrecognised.Code = history.Rejected, "InvalidCiphertextException"
	member := func(region, primary string, at int64) history.Entry {
		return call("a", region, "", "DescribeKey", at, at+1, history.Request{Key: "m"},
			history.Response{Key: "m", State: stateEnabled, MultiRegion: true, Primary: primary, Replicas: []string{eu}})
	}
	quiet := func(h *history.History) *history.History {
		h.Marks = append(h.Marks, history.Mark{Text: history.Quiet, At: 10})
		return h
	}
	updating := member(us, us, 11)
	updating.Response.State = "Updating"
	creating := member(us, us, 11)
	creating.Response.State = "Creating"
	recovered := quiet(historyOf(creating))
	recovered.Marks = append(recovered.Marks, history.Mark{Kind: history.KindRecover, Place: us, At: 1, Until: 2})
	enabledAt := func(at int64) *history.History {
		h := historyOf(member(eu, us, at), creating)
		h.Marks = recovered.Marks
		return h
	}

	for _, c := range []struct {
		name    string
		checker func(*history.History) Verdict
		h       *history.History
		want    string // substring of the expected violation; empty for none
	}{
		{"a client reads its own write", Sessions, historyOf(make1, write2, read("a", "session", 5, "two")), ""},
		{"a client misses its own write", Sessions, historyOf(make1, write2, read("a", "session", 5, "one")), "went back"},
		{"another client may miss it in a session", Sessions, historyOf(make1, write2, read("b", "session", 5, "one")), ""},
		{"a client goes back in time", Sessions, historyOf(make1, write2, read("b", "session", 5, "two"), read("b", "session", 7, "one")), "went back"},
		{"read misses a write covered by its token", Sessions, historyOf(make1, withTokens(write2, "", "us-east-1.1.2"), withTokens(read("b", "session", 5, "one"), "us-east-1.1.2", "")), "session token"},
		{"read misses a write before its token", Sessions, historyOf(make1, withTokens(write2, "", "us-east-1.1.2"), withTokens(read("b", "eventual", 5, "one"), "us-east-1.1.7", "")), "session token"},
		{"token older than the write", Sessions, historyOf(make1, withTokens(write2, "", "us-east-1.1.2"), withTokens(read("b", "session", 5, "one"), "us-east-1.1.1", "")), ""},
		{"token from another recovery epoch", Sessions, historyOf(make1, withTokens(write2, "", "us-east-1.1.2"), withTokens(read("b", "session", 5, "one"), "us-east-1.2.9", "")), ""},
		{"token with the write in flight", Sessions, historyOf(make1, withTokens(write2, "", "us-east-1.1.2"), withTokens(read("b", "session", 3, "one"), "us-east-1.1.9", "")), ""},
		{"eventual promises no session", Sessions, historyOf(make1, write2, read("a", "eventual", 5, "one")), ""},
		{"default misses an acknowledged write", Fresh, historyOf(make1, write2, read("b", "", 5, "one")), "stale by at least 1ns"},
		{"a write in flight may be missed", Fresh, historyOf(make1, write2, read("b", "", 3, "one")), ""},
		{"bounded is within its bound", Fresh, historyOf(make1, write2, read("b", "bounded=1", 1_000_004, "one")), ""},
		{"bounded is beyond its bound", Fresh, historyOf(make1, write2, read("b", "bounded=1", 1_000_005, "one")), "bounded=1"},
		{"eventual returns an old value", Fresh, historyOf(make1, write2, read("b", "eventual", 9_000_000_000, "one")), ""},
		{"eventual returns an unwritten value", Fresh, historyOf(make1, write2, read("b", "eventual", 5, "three")), "no call had written"},
		{"eventual returns a future value", Fresh, historyOf(make1, read("b", "eventual", 1, "two"), write2), "no call had written"},
		{"key predates the recording", Fresh, historyOf(write2, read("b", "eventual", 5, "three")), ""},
		{"eventual is measured", Fresh, historyOf(make1, write2, read("b", "eventual", 5_000_000, "one")), ""},
		{"decrypts elsewhere", Decrypts, historyOf(encrypt, decrypt), ""},
		{"decrypts to something else", Decrypts, historyOf(encrypt, other), "wrong plaintext"},
		{"is not recognised", Decrypts, historyOf(encrypt, unrecognised), "rejected a valid ciphertext"},
		{"Regions agree", Converged, quiet(historyOf(member(us, us, 11), member(eu, us, 12))), ""},
		{"Regions disagreed before", Converged, quiet(historyOf(member(us, us, 5), member(eu, eu, 11))), ""},
		{"Regions disagree", Converged, quiet(historyOf(member(us, us, 11), member(eu, eu, 12))), "disagree about"},
		{"primary handoff never completes", Converged, quiet(historyOf(updating)), "still Updating"},
		{"replica is never completed", Converged, quiet(historyOf(creating)), "still Creating"},
		{"recovery may have lost the only material", Converged, recovered, ""},
		{"another Region had the material earlier", Converged, enabledAt(5), ""},
		{"another Region still has the material", Converged, enabledAt(11), "although eu-west-1 can use it"},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := c.checker(c.h)
			if (v.Violation == "") != (c.want == "") || !strings.Contains(v.Violation, c.want) {
				t.Errorf("violation %q, want %q", v.Violation, c.want)
			}
		})
	}
	if v := Fresh(historyOf(make1, write2, read("b", "eventual", 5_000_004, "one"))); !strings.Contains(strings.Join(v.Notes, " "), "maximum staleness 5ms") {
		t.Errorf("staleness not reported: %q", v.Notes)
	}
	if v := Converged(recovered); !strings.Contains(v.String(), "is still Creating") {
		t.Errorf("the verdict hides its exception: %v", v)
	}
	// The first read after a recovery is unjudged in any case.
	creatingAgain := member(us, us, 20)
	creatingAgain.Response.State = "Creating"
	readTwice := historyOf(creating, creatingAgain)
	readTwice.Marks = recovered.Marks
	if summary := Summary(CheckAll(readTwice, Options{})); !strings.Contains(summary, "1 unjudged: a key is still Creating") {
		t.Errorf("the coverage hides the exception: %s", summary)
	}
}

// A Region's view of a shared property must not go back, but may stay as its last read as the primary
// showed it.
func TestViewsOfSharedProperties(t *testing.T) {
	const us, eu = "us-east-1", "eu-west-1"
	shown := func(region, operation, state string, start int64, replicas ...string) history.Entry {
		response := history.Response{Key: "mrk-1", State: state, MultiRegion: true, Primary: us, Replicas: replicas}
		return call("c", region, "", operation, start, start+1, history.Request{Key: "mrk-1"}, response)
	}
	replicate := func(start int64, replicas ...string) history.Entry {
		e := shown(us, "ReplicateKey", "Creating", start, replicas...)
		e.Request.ToRegion = replicas[len(replicas)-1]
		return e
	}
	create := shown(us, "CreateKey", stateEnabled, 1)
	move := history.Request{Key: "mrk-1", ToRegion: eu}
	handOff := call("c", us, "", "UpdatePrimaryRegion", 11, 12, move, history.Response{})
	for want, h := range map[string]*history.History{
		"": historyOf(create, replicate(3, eu), shown(us, "DescribeKey", stateEnabled, 5, eu),
			shown(us, "DescribeKey", stateEnabled, 7, eu), handOff, shown(us, "DescribeKey", "Updating", 13, eu)),
		"went back": historyOf(create, replicate(3, eu), replicate(5, eu, "sa-east-1"),
			shown(eu, "DescribeKey", stateEnabled, 7, eu, "sa-east-1"), shown(eu, "DescribeKey", stateEnabled, 9, eu)),
	} {
		got := check(h, Options{}, true).verdict(replicated).Violation
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("violation %q, want %q", got, want)
		}
	}
}

func TestStaleReadAtPrimaryWithUnknownStart(t *testing.T) {
	const us, eu = "us-east-1", "eu-west-1"
	key := history.Request{Key: "mrk-1"}
	enable := func(region string) history.Entry {
		return call("c", region, "", "EnableKeyRotation", 0, 0, key, history.Response{})
	}
	disable := call("c", us, "", "DisableKeyRotation", 0, 0, key, history.Response{})
	idle := call("c", us, "", "DescribeKey", 0, 0, key, history.Response{Key: key.Key, State: stateEnabled, Primary: us})
	showsOff := call("c", us, "", "GetKeyRotationStatus", 0, 0, key, history.Response{Rotation: &history.Rotation{}})
	move := call("c", us, "", "UpdatePrimaryRegion", 0, 0, history.Request{Key: key.Key, ToRegion: eu}, history.Response{})

	type entries = []history.Entry
	for name, tt := range map[string]struct {
		entries      entries
		wantViolated bool
	}{
		"primary without a handoff":   {entries{idle, enable(us), showsOff}, true},
		"primary before and after":    {entries{enable(us), showsOff, idle}, true},
		"earlier handoff from there":  {entries{disable, enable(eu), showsOff}, false},
		"earlier handoff to there":    {entries{enable(eu), showsOff, idle}, false},
		"recorded handoff from there": {entries{idle, move, enable(eu), showsOff}, false},
	} {
		for i := range tt.entries {
			tt.entries[i].Start = int64(10*i + 1)
			tt.entries[i].End = int64(10*i + 2)
		}
		h := historyOf(tt.entries...)
		h.Header.Detail = 1
		got := check(h, Options{}, true).verdict(replicated).Violation
		if (got != "") != tt.wantViolated {
			t.Errorf("%s: got the violation %q, want one: %v", name, got, tt.wantViolated)
		}
	}
}

func TestUnknownPrimaryIsCheckedAfterConvergence(t *testing.T) {
	const us, eu = "us-east-1", "eu-west-1"
	key := history.Request{Key: "mrk-1"}
	shows := func(region, state, primary string) history.Entry {
		replica := map[string]string{us: eu, eu: us}[primary]
		response := history.Response{Key: key.Key, State: state, MultiRegion: true, Primary: primary}
		response.Replicas = []string{replica}
		return call("c", region, "", "DescribeKey", 0, 0, key, response)
	}
	actsAsPrimary := func(region string) history.Entry {
		return call("c", region, "", "EnableKeyRotation", 0, 0, key, history.Response{})
	}
	handingOff := shows(us, "Updating", eu)
	movesBack := call("c", eu, "", "UpdatePrimaryRegion", 0, 0, history.Request{Key: key.Key, ToRegion: us}, history.Response{})
	movesBack.Outcome = history.Unknown

	type entries = []history.Entry
	listed := call("c", us, "", "ListKeys", 0, 0, history.Request{}, history.Response{Keys: []string{key.Key}})
	for name, tt := range map[string]struct {
		entries      entries
		converged    int64 // after this many of them
		wantViolated bool
	}{
		"move that a response announces": {entries{handingOff, actsAsPrimary(us), shows(eu, stateEnabled, eu)}, 2, false},
		"moves that none announces":      {entries{actsAsPrimary(us), actsAsPrimary(eu), actsAsPrimary(us)}, 3, false},
		"key that is only listed":        {entries{listed}, 1, false},
		"late write without a response":  {entries{movesBack, actsAsPrimary(eu), actsAsPrimary(us)}, 1, false},
		"move after convergence":         {entries{handingOff, actsAsPrimary(us), actsAsPrimary(eu)}, 1, true},
	} {
		for i := range tt.entries {
			tt.entries[i].Start = int64(10*i + 1)
			tt.entries[i].End = int64(10*i + 2)
		}
		h := historyOf(tt.entries...)
		h.Marks = []history.Mark{{Text: history.Quiet, At: 10 * tt.converged}}
		got := check(h, Options{}, true).verdict(replicated).Violation
		if (got != "") != tt.wantViolated {
			t.Errorf("%s: got the violation %q, want one: %v", name, got, tt.wantViolated)
		}
	}
}

// The primary lists a replica and then drops it. A later read of the replica is explained only by a second request.
func TestDeclinedReplicaIsCreatedAgain(t *testing.T) {
	const us, eu = "us-east-1", "eu-west-1"
	const second = int64(time.Second)
	shown := func(region, operation, state string, start, end int64, replicas ...string) history.Entry {
		response := history.Response{Key: "mrk-1", State: state, MultiRegion: true, Primary: us, Replicas: replicas}
		return call("c", region, "", operation, start*second, end*second+1, history.Request{Key: "mrk-1"}, response)
	}
	replicate := func(start, end int64) history.Entry {
		e := shown(us, "ReplicateKey", "Creating", start, end, eu)
		e.Request.ToRegion = eu
		return e
	}
	unknown := func(e history.Entry) history.Entry {
		e.Outcome = history.Unknown
		e.Response = history.Response{}
		return e
	}

	for name, tt := range map[string]struct {
		first, again history.Entry
		wantViolated bool
	}{
		"read during the second request":  {replicate(2, 4), replicate(7, 10), false},
		"second request without response": {replicate(2, 4), unknown(replicate(7, 7)), false},
		"second request after the read":   {replicate(2, 4), unknown(replicate(9, 10)), true},
		"precheck answered in time":       {replicate(2, 2), replicate(7, 10), true},
	} {
		h := historyOf(
			shown(us, "CreateKey", stateEnabled, 1, 1),
			tt.first,
			shown(us, "DescribeKey", stateEnabled, 5, 5, eu),
			shown(us, "DescribeKey", stateEnabled, 6, 6),
			tt.again,
			shown(eu, "DescribeKey", stateEnabled, 8, 8, eu),
		)
		got := check(h, Options{}, true).verdict(replicated).Violation
		if (got != "") != tt.wantViolated {
			t.Errorf("%s: got the violation %q, want one: %v", name, got, tt.wantViolated)
		}
	}
}

// BenchmarkLinearizable checks a history of 20,000 requests.
func BenchmarkLinearizable(b *testing.B) {
	h := newFakeService(1).fill(20_000)
	for b.Loop() {
		if v := Linearizable(h, Options{}); !v.OK() {
			b.Fatal(v)
		}
	}
}

// Sessions checks that each read reflects the session token sent with it, and that a client at the
// level session reads its own writes and never goes back.
func Sessions(h *history.History) Verdict { return check(h, Options{}, false).verdict(sessions) }

// Fresh checks read staleness. Reads at the default and strong consistency levels must be current,
// and reads at bounded=<ms> must be within that bound. The verdict's notes give the maximum staleness
// per level, measured from the acknowledgment of the first missed write.
//
// A value that was never written is not stale, but violates the checker "responses". Fresh then returns that verdict.
func Fresh(h *history.History) Verdict {
	found := check(h, Options{}, false)
	if found.violated(responses) && !found.violated(fresh) {
		return found.verdict(responses)
	}
	return found.verdict(fresh)
}

// Decrypts checks the requests, in any Region, that present a ciphertext, signature or MAC from the
// history to its key. None may be rejected as invalid, and Decrypt must return the original plaintext.
func Decrypts(h *history.History) Verdict { return check(h, Options{}, false).verdict(decrypts) }

// Converged checks the responses after the history's "quiet" mark. All Regions must show each
// multi-Region key's current shared properties, every listed replica must exist, and no key may still
// be Creating or Updating. Without the mark, nothing is checked.
func Converged(h *history.History) Verdict { return check(h, Options{}, false).verdict(converged) }
