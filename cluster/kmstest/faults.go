package kmstest

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

// fault is a change to the server that ends with the test that made it.
type fault struct {
	kind faultKind
	name string // the rule's ID, the Region, the node or the setting's route
	undo func(context.Context) error
}

type faultKind int

const (
	ruleFault faultKind = iota
	partitionFault
	outageFault
	nodeFault
	settingFault
)

func (k *KMS) track(f fault) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.faults = append(k.faults, f)
}

// untrack forgets the matching faults, and returns them.
func (k *KMS) untrack(match func(fault) bool) (matched []fault) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, f := range k.faults {
		if match(f) {
			matched = append(matched, f)
		}
	}
	k.faults = slices.DeleteFunc(k.faults, match)
	return matched
}

// undo ends the matching faults, latest first. Partitions end before the others, because a node that starts is
// not ready until it reaches its leader.
func (k *KMS) undo(match func(fault) bool) (err error) {
	partitions := k.untrack(func(f fault) bool { return f.kind == partitionFault && match(f) })
	others := k.untrack(match)
	ctx := context.WithoutCancel(k.t.Context()) // the test's context is canceled before cleanup
	for _, f := range slices.Backward(append(others, partitions...)) {
		err = errors.Join(err, f.undo(ctx))
	}
	return err
}

// OutageMode selects what the clients of an unavailable Region see.
type OutageMode string

// Outage modes.
const (
	OutageFail   OutageMode = "fail"   // KMSInternalException at once; the default
	OutageRefuse OutageMode = "refuse" // the connection closes without a response
	OutageHang   OutageMode = "hang"   // no response until the client gives up or the outage ends
)

// StopRegion stops a Region, for all accounts: it neither serves requests nor replicates. The
// optional mode defaults to [OutageFail].
func (k *KMS) StopRegion(region string, mode ...OutageMode) {
	k.t.Helper()
	var outage controlapi.Outage
	if len(mode) > 1 {
		k.t.Fatalf("StopRegion takes at most one mode, got %q", mode)
	} else if len(mode) == 1 {
		outage.Mode = string(mode[0])
	}
	OK(k.t, k.api.StopRegion(k.t.Context(), region, outage))
	k.track(fault{outageFault, region, func(ctx context.Context) error { return k.api.StartRegion(ctx, region) }})
}

// StartRegion starts a stopped Region and returns when it serves requests.
func (k *KMS) StartRegion(region string) {
	k.t.Helper()
	OK(k.t, k.api.StartRegion(k.t.Context(), region))
	OK(k.t, k.undo(func(f fault) bool { return f.kind == outageFault && f.name == region }))
}

// Partition blocks replication between two Regions. Both keep serving clients, so use
// [KMS.StopRegion] to test failover.
func (k *KMS) Partition(a, b string) {
	k.t.Helper()
	k.partition(a, b, false)
}

// PartitionOneWay is like [KMS.Partition], but blocks only the traffic from one Region to the other.
func (k *KMS) PartitionOneWay(from, to string) {
	k.t.Helper()
	k.partition(from, to, true)
}

// partition blocks a link until the test ends. It then removes only its own fault, since another test may have
// blocked the link before, or the opposite direction.
func (k *KMS) partition(a, b string, oneWay bool) {
	k.t.Helper()
	if a == b {
		k.t.Fatalf("a partition needs two different Regions, got %s twice", a)
	}
	if faultspec.HasList(a, b) { // it would inject several faults, and only one would be undone
		k.t.Fatalf("a partition takes no list, got %s and %s: partition each link by itself", a, b)
	}
	before, err := k.api.Faults(k.t.Context())
	OK(k.t, err)
	added, err := k.api.AddFault(k.t.Context(), controlapi.NetworkFault{Kind: "partition", A: a, B: b, OneWay: oneWay})
	OK(k.t, err)
	// An earlier partition remains, unless it had an expiry, which adding it again has removed.
	if slices.ContainsFunc(before, func(f controlapi.Fault) bool { return f.ID == added.ID && f.Until.IsZero() }) {
		return
	}

	k.track(fault{kind: partitionFault, undo: func(ctx context.Context) error {
		_, err := k.api.RemoveFault(ctx, added.ID)
		if apiErr, ok := errors.AsType[*controlapi.Error](err); ok && apiErr.Status == http.StatusNotFound {
			return nil // already healed or replaced
		}
		return err
	}})
}

// Heal removes the rules, partitions and outages that were set through k, and brings back the nodes that it
// has killed or paused.
func (k *KMS) Heal() {
	k.t.Helper()
	OK(k.t, k.undo(func(f fault) bool { return f.kind != settingFault }))
}

// Lag describes replication delays: either a Profile or a Latency.
type Lag struct {
	Profile string        // a built-in lag profile, such as "aws-like", which replaces the active one
	Latency time.Duration // a fixed delay in Region time, applied on top of the active profile
	// Class restricts Latency to one class of updates, such as "creation"; see
	// `meridian lag set --help`.
	Class    string
	From, To string // restrict Latency to updates from or to a Region
}

// SetLag delays replication, for all accounts. [KMS.AdvanceClock] skips the delays.
func (k *KMS) SetLag(l Lag) {
	k.t.Helper()
	lag := controlapi.Lag{Profile: l.Profile, Class: l.Class, From: l.From, To: l.To}
	if l.Profile == "" || l.Latency != 0 {
		lag.Latency = l.Latency.String()
	}
	k.set("/lag", lag)
}

// SetThrottle replaces the request quotas, for all accounts. rates holds requests per second by
// quota, such as "symmetric" or "CreateKey". Other quotas are unlimited.
func (k *KMS) SetThrottle(rates map[string]float64) {
	k.t.Helper()
	k.set("/throttle", controlapi.Throttle{Rates: rates})
}

// SetEventualConsistency lets the requests of all accounts see the earlier state for up to window
// after a change, as at AWS. seed determines the lag of each request. A zero window turns this off.
func (k *KMS) SetEventualConsistency(window time.Duration, seed uint64) {
	k.t.Helper()
	k.set("/consistency", controlapi.Consistency{Window: window.String(), Seed: seed})
}

// set changes a server setting through the given control API route, until the test ends.
func (k *KMS) set(route string, value any) {
	k.t.Helper()
	var previous json.RawMessage
	OK(k.t, k.api.Do(k.t.Context(), http.MethodGet, route, nil, &previous))
	OK(k.t, k.api.Do(k.t.Context(), http.MethodPut, route, value, nil))
	undo := func(ctx context.Context) error { return k.api.Do(ctx, http.MethodPut, route, previous, nil) }
	k.track(fault{settingFault, route, undo})
}

// Now returns Region time.
func (k *KMS) Now() time.Time {
	k.t.Helper()
	var clock controlapi.Clock
	OK(k.t, k.api.Do(k.t.Context(), http.MethodGet, "/clock", nil, &clock))
	return clock.Now
}

// AdvanceClock moves every Region's clock forward by d, a whole number of seconds, and returns the
// new time. Key deletions, rotations and expirations that fall due happen in order, in all accounts.
// Only Reset moves the clock back.
func (k *KMS) AdvanceClock(d time.Duration) time.Time {
	k.t.Helper()
	now, err := k.api.AdvanceClock(k.t.Context(), d)
	OK(k.t, err)
	return now
}

// convergeTimeout bounds WaitConverged. It is long enough that only a hung test reaches it.
const convergeTimeout = 5 * time.Minute

// WaitConverged waits until every earlier write has taken effect in every Region, so that new replicas
// are usable and every Region knows the current primary. It blocks during a partition or an outage.
func (k *KMS) WaitConverged() {
	k.t.Helper()
	OK(k.t, k.WaitConvergedWithin(convergeTimeout))
}

// WaitConvergedWithin is like [KMS.WaitConverged], but returns an error after the timeout, which is at
// most 10 minutes.
func (k *KMS) WaitConvergedWithin(timeout time.Duration) error {
	api := *k.api
	api.Note = k.t.Logf
	return api.WaitConverged(k.t.Context(), timeout)
}

// Reset deletes all keys and calls, ends all faults, undoes clock advances and reapplies the seed
// file, leaving the service as it was after Start. It requires a private server.
func (k *KMS) Reset() {
	k.t.Helper()
	if !k.private {
		k.t.Fatal("Reset would delete the keys of other tests: start the server with kmstest.Private()")
	}
	OK(k.t, k.undo(func(fault) bool { return true }))
	OK(k.t, k.api.Reset(k.t.Context()))
}
