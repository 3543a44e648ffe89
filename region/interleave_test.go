package region_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// The tests in this file check that a request acts on one state of its Region (see DESIGN.md). They run each
// operation's handler while other writes commit, and require the responses and the rows of some serial order.
// interleave_actions_test.go lists what they combine, and interleave_node_test.go runs it.

// acceptedDifferences lists every way in which the result of a request may differ from that of a serial order.
var acceptedDifferences = []struct {
	reason  string
	applies func(got, serial result) bool
}{
	{
		reason: "A CreateKey that loses a race with DisconnectCustomKeyStore can no longer delete its key from the HSM. " +
			"The node logs the orphaned key.",
		applies: func(got, serial result) bool {
			apiErr, _ := errors.AsType[*kmsapi.Error](got.err)
			disconnected := apiErr != nil && apiErr.Code == kmsapi.CustomKeyStoreInvalidStateException
			return disconnected && got.response == serial.response && got.hsmKeys == 1
		},
	},
}

// TestInterleavedWrite commits one write after each read of each request.
func TestInterleavedWrite(t *testing.T) {
	forEachStart(t, histories[:1], func(ex *explorer) { ex.interrupt(ex.singleWrites()) })
}

// TestInterleavedWrites does the same after every history, and also with two writes. MERIDIAN_TEST_SIZE=long adds the
// sampled requests to every history, and lets the second write follow a later read than the first.
func TestInterleavedWrites(t *testing.T) {
	sizetest.Slow(t)
	forEachStart(t, histories, func(ex *explorer) { ex.interrupt(slices.Concat(ex.singleWrites(), ex.writePairs())) })
}

// TestSharedGroupCommit commits each write of the service model in one log record with each other write.
func TestSharedGroupCommit(t *testing.T) {
	symmetric := keyKinds[0]
	synctest.Test(t, func(t *testing.T) { exploreKind(t, symmetric, histories[:1], 0, (*explorer).shareCommits) })
}

// TestSharedGroupCommits does the same for every kind of key, after every history.
func TestSharedGroupCommits(t *testing.T) {
	sizetest.Slow(t)
	// The commands of one record have one date, so no time may pass in the serial orders either.
	forEachKind(t, func(t *testing.T, kind keyKind) { exploreKind(t, kind, histories, 0, (*explorer).shareCommits) })
}

// An operation that is always rejected would pass the tests above without being tested.
func TestInterleavingCoversEveryOperation(t *testing.T) {
	succeeded := map[string]bool{}
	for _, kind := range keyKinds {
		c := newCatalog(t, kind, 0)
		for _, history := range histories {
			start := c.stateAfter(history)
			for _, a := range c.requests {
				if start != nil && a.op != nil && !succeeded[a.op.Name] {
					succeeded[a.op.Name] = start.after(a).err == nil
				}
			}
		}
	}
	for op := range kmsapi.Operations() {
		if !succeeded[op.Name] {
			t.Errorf("%s never succeeds; add what it needs to interleave_actions_test.go", op.Name)
		}
	}
}

func forEachKind(t *testing.T, test func(*testing.T, keyKind)) {
	for _, kind := range keyKinds {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { test(t, kind) })
		})
	}
}

// forEachStart calls explore for each kind of key after each history, on a clock that advances with each write.
func forEachStart(t *testing.T, histories []string, explore func(*explorer)) {
	const recordTime = 2 // ms; a record is dated between the reads before and after it
	forEachKind(t, func(t *testing.T, kind keyKind) { exploreKind(t, kind, histories, recordTime, explore) })
}

// exploreKind calls explore after each history, and reports one example of each class of violation.
func exploreKind(t *testing.T, kind keyKind, histories []string, recordTime int64, explore func(*explorer)) {
	x := &explorer{catalog: newCatalog(t, kind, recordTime), long: sizetest.IsLong(t), examples: map[string]string{}}
	for i, history := range histories {
		x.round = i
		x.history = history
		x.start = x.stateAfter(history)
		if x.start != nil {
			explore(x)
		}
	}

	t.Logf("%d executions", x.executions)
	if x.executions == 0 {
		t.Error("no request was run beside a write")
	}
	for _, class := range slices.Sorted(maps.Keys(x.examples)) {
		t.Errorf("%s\n%s", class, x.examples[class])
	}
}

// An explorer runs the requests of a catalog beside its writes.
type explorer struct {
	*catalog
	history string
	round   int         // its index
	start   *checkpoint // the state after history
	long    bool        // see TestInterleavedWrites

	executions   int
	sharedRecord bool              // a log record has had two commands
	examples     map[string]string // by class of violation
}

// sampledRequests returns the requests to run after the current history. The first history gets all of them, and
// each other one a different part of those that are sampled.
func (ex *explorer) sampledRequests() (sample []*action) {
	const oneIn = 6
	for i, request := range ex.requests {
		if !request.sampled || ex.long || ex.round == 0 || (i+ex.round)%oneIn == 0 {
			sample = append(sample, request)
		}
	}
	return sample
}

// An interference is one or two writes in a row, with the rows that each changes.
type interference struct {
	writes  []*action
	changed [][][]byte
}

// singleWrites returns the writes that change the start state.
func (ex *explorer) singleWrites() (all []interference) {
	for _, write := range ex.sortedWrites() {
		next := ex.start.after(write).state
		if !next.equal(ex.start) {
			all = append(all, interference{[]*action{write}, [][][]byte{ex.start.changedRows(next)}})
		}
	}
	return all
}

// writePairs returns each of singleWrites, followed by each other write that then changes the local Region.
func (ex *explorer) writePairs() (all []interference) {
	for _, first := range ex.singleWrites() {
		between := ex.start.after(first.writes[0]).state
		for _, second := range ex.sortedWrites() {
			changed := between.changedRows(between.after(second).state)
			if second != first.writes[0] && len(changed) > 0 {
				all = append(all, interference{[]*action{first.writes[0], second}, [][][]byte{first.changed[0], changed}})
			}
		}
	}
	return all
}

// interrupt runs each request beside another attempt of itself, and beside each interference that changes what it reads.
func (ex *explorer) interrupt(interferences []interference) {
	for _, request := range ex.sampledRequests() {
		alone := ex.start.after(request)
		if !alone.state.equal(ex.start) {
			attempt := []*action{request.otherAttempt()}
			for at := range alone.reads {
				ex.try(request, attempt, at, at)
			}
		}

		for _, in := range interferences {
			points := ex.pointsFor(request, in)
			for i, at := range points {
				ex.try(request, in.writes, at, at)
				if ex.long && len(in.writes) == 2 {
					for _, later := range points[i+1:] {
						ex.try(request, in.writes, at, later)
					}
				}
			}
		}
	}
}

// pointsFor returns the indexes of the request's reads after which in is worth committing.
func (ex *explorer) pointsFor(request *action, in interference) []int {
	var all []int
	for _, changed := range in.changed {
		points := readsOf(ex.start.after(request).reads, changed)
		if len(points) == 0 {
			return nil
		}
		all = append(all, points...)
	}
	if len(in.writes) == 2 && !ex.bothMatter(request, in.writes[0], in.writes[1]) {
		return nil
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// readsOf returns the indexes of the reads that cover a changed row. It adds the read of the clock before each, and
// the read of the log position after it, by which a handler may check that nothing has changed.
func readsOf(reads []string, changed [][]byte) (points []int) {
	lastClock := -1
	awaitsPosition := false
	for n, read := range reads {
		covers := func(row []byte) bool { return bytes.HasPrefix(row, []byte(read)) }
		switch {
		case read == readOfClock:
			lastClock = n
		case read == readOfPosition && awaitsPosition:
			points = append(points, n)
			awaitsPosition = false
		case slices.ContainsFunc(changed, covers):
			if lastClock >= 0 {
				points = append(points, lastClock)
			}
			points = append(points, n)
			awaitsPosition = true
		}
	}
	return points
}

// bothMatter reports whether each of two writes changes the request's response, alone or after the other.
// Otherwise the pair would show no more than one of them does.
func (ex *explorer) bothMatter(request, first, second *action) bool {
	afterFirst := ex.start.after(first).state
	none := ex.start.after(request).response
	onlyFirst := afterFirst.after(request).response
	onlySecond := ex.start.after(second).state.after(request).response
	both := afterFirst.after(second).state.after(request).response

	firstMatters := none != onlyFirst || onlySecond != both
	secondMatters := none != onlySecond || onlyFirst != both
	return firstMatters && secondMatters
}

// try runs request. The first write commits after its read number at, and any second one after its read number later.
func (ex *explorer) try(request *action, writes []*action, at, later int) {
	serial := ex.serialOrders(request, writes)
	ring := ex.start.ring
	if last := serial[len(serial)-1]; len(ex.start.erasedLeaves(last.state)) > 0 {
		var err error
		ring, err = cloneRing(ring)
		if err != nil {
			ex.t.Fatal(err)
		}
	}

	var got outcomeOfOrder
	e := newExecution(ex.start, request.region, ring)
	commit := func(count int) {
		for len(got.writes) < count {
			r := e.state.after(writes[len(got.writes)])
			got.writes = append(got.writes, r)
			e.moveTo(r.state)
		}
	}
	e.afterRead = func(n int) {
		switch n {
		case later:
			commit(len(writes))
		case at:
			commit(1)
		}
	}
	got.request = e.perform(request)
	commit(len(writes))
	got.state = e.state

	ex.check(request, writes, got, serial, func() string {
		return fmt.Sprintf("after its reads %d and %d (%q)", at, later, ex.start.after(request).reads[at])
	})
}

// shareCommits commits each request that writes together with each other client's write, in both orders.
func (ex *explorer) shareCommits() {
	for _, request := range ex.sampledRequests() {
		if request.op == nil || !request.op.Mutating() {
			continue
		}
		for _, write := range append(ex.sortedWrites(), request.otherAttempt()) {
			isLocalRequest := write.op != nil && write.region == localRegion
			if !isLocalRequest || ex.start.after(write).state.equal(ex.start) {
				continue
			}
			for _, order := range [][]*action{{request, write}, {write, request}} {
				results, e := ex.commitTogether(order)
				ex.sharedRecord = ex.sharedRecord || slices.Contains(e.groupSizes, 2)
				got := outcomeOfOrder{request: results[request], writes: []result{results[write]}, state: e.state}
				ex.check(request, []*action{write}, got, ex.serialOrders(request, []*action{write}), func() string {
					return "in one group commit, with " + order[0].name + " first"
				})
			}
		}
	}
	if !ex.sharedRecord {
		ex.t.Error("no log record had two commands")
	}
}

func (ex *explorer) commitTogether(actions []*action) (map[*action]result, *execution) {
	e := newExecution(ex.start, localRegion, ex.start.ring)
	results := map[*action]result{}
	var requests []func()
	for _, a := range actions {
		requests = append(requests, func() { results[a] = e.perform(a) })
	}
	e.node.CommitTogether(func(i int) { e.current = actions[i] }, requests...)
	return results, e
}

// An outcomeOfOrder is the results of a request and of the writes beside it, and the state after all of them.
type outcomeOfOrder struct {
	request result
	writes  []result
	state   *checkpoint
}

// matches reports whether o is the same as a serial order's outcome, up to acceptedDifferences.
func (o outcomeOfOrder) matches(serial outcomeOfOrder) bool {
	return resultMatches(o.request, serial.request) &&
		slices.EqualFunc(o.writes, serial.writes, resultMatches) &&
		o.state.equal(serial.state)
}

func resultMatches(got, serial result) bool {
	for _, difference := range acceptedDifferences {
		if difference.applies(got, serial) {
			return true
		}
	}
	return got.response == serial.response && got.hsmKeys == serial.hsmKeys
}

// serialOrders returns the outcome of running request before, between and after the writes.
func (ex *explorer) serialOrders(request *action, writes []*action) (all []outcomeOfOrder) {
	for position := range len(writes) + 1 {
		o := outcomeOfOrder{state: ex.start}
		for _, a := range slices.Insert(slices.Clone(writes), position, request) {
			r := o.state.after(a)
			o.state = r.state
			if a == request {
				o.request = r
			} else {
				o.writes = append(o.writes, r)
			}
		}
		all = append(all, o)
	}
	return all
}

// check records a violation unless got equals a serial order. when describes the moment at which the writes committed.
func (ex *explorer) check(
	request *action, writes []*action, got outcomeOfOrder, serial []outcomeOfOrder, when func() string,
) {
	ex.executions++
	problem := violation(got, serial)
	if problem == "" {
		return
	}
	class := strings.Fields(request.name)[0] + ": " + problem
	if ex.examples[class] != "" {
		return
	}

	var example strings.Builder
	fmt.Fprintf(&example, "  history [%s], request %s\n  beside", ex.history, request.name)
	for _, write := range writes {
		fmt.Fprintf(&example, " [%s]", write.name)
	}
	fmt.Fprintf(&example, " %s\n  got    %.200s", when(), got.request.response)
	for _, o := range serial {
		fmt.Fprintf(&example, "\n  serial %.200s; other rows: %.80q", o.request.response, o.state.changedRows(got.state))
	}
	ex.examples[class] = example.String()
}

// violation returns the way in which got differs from all serial orders, or "".
func violation(got outcomeOfOrder, serial []outcomeOfOrder) string {
	isSerialState := slices.ContainsFunc(serial, func(o outcomeOfOrder) bool { return o.state == got.state })
	if !isSerialState {
		if damage := got.state.damage(); len(damage) > 0 {
			return damage[0]
		}
	}
	if slices.ContainsFunc(serial, got.matches) {
		return ""
	}

	for _, o := range serial {
		if o.request.response == got.request.response {
			return "no serial order has these effects"
		}
	}
	if apiErr, ok := errors.AsType[*kmsapi.Error](got.request.err); ok {
		return "no serial order has this " + apiErr.Code
	}
	if got.request.err != nil {
		return got.request.response
	}
	return "no serial order has this response"
}
