package chaos_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/recording"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// This file checks the server's state: after a wait for convergence, after a heal or a reset, and
// across modes.

// waitStart is the moment at which a wait for convergence began.
type waitStart struct {
	tick int64
	time time.Time
}

func (fx *fixture) beginWait() waitStart { return waitStart{fx.ticks.Add(1), time.Now()} }

// checkVisible checks that every Region shows the writes that preceded a successful wait for
// convergence. If only is not empty, the wait was for that key.
//
// It skips a key that was written after the wait began, because the Regions may rightly disagree
// about it. The other keys are checked even while clients write.
func (fx *fixture) checkVisible(wait waitStart, only string, headers ...string) {
	if fx.round.resets || fx.round.advancesClock { // these change keys without a KMS request
		return
	}
	if fx.mode.level != "" && headers == nil { // the cluster's level may allow a stale response
		headers = []string{"X-Meridian-Consistency", "strong"}
	}
	fx.mu.Lock()
	keys := slices.Clone(fx.created)
	fx.mu.Unlock()
	var checks []func()
	for _, k := range keys {
		if only == "" || only == k.ID {
			checks = append(checks, func() { fx.checkKeyVisible(k, wait, headers) })
		}
	}
	concurrently(checks)
}

// checkNoConvergence checks that a wait for convergence fails if a Region has just stopped. That Region
// may hold writes that its peers do not know of, and they may not have noticed yet that it is gone.
func (fx *fixture) checkNoConvergence(faults faultList) {
	if !slices.ContainsFunc(fx.mode.regions, faults.stops) {
		return
	}
	if status, _ := fx.api("POST", "/converge", `{"timeout": "10ms"}`); status == http.StatusNoContent {
		fx.violate(converges, "a wait for convergence returned despite the faults %v", faults)
	}
}

func (fx *fixture) checkKeyVisible(k *key, wait waitStart, headers []string) {
	snapshot := func() (_ key, untouched bool) {
		fx.mu.Lock()
		defer fx.mu.Unlock()
		return *k, k.writing == 0 && k.changed < wait.tick && wait.time.After(k.uncertainUntil)
	}
	known, untouched := snapshot()
	if !untouched || len(known.members) < 2 {
		return
	}
	responses := make([]*exchange, len(known.members))
	var reads []func()
	for i, region := range known.members {
		reads = append(reads, func() {
			responses[i] = fx.call(k.Account, region, "DescribeKey", map[string]any{"KeyId": k.ID}, headers...)
		})
	}
	concurrently(reads)
	if _, untouched := snapshot(); !untouched {
		return
	}
	fx.stats.count("keys read after convergence")
	var first *exchange
	for _, x := range responses {
		state := x.text("KeyMetadata.KeyState")
		switch {
		case !x.genuine() || (known.deletable && x.code == kmsapi.NotFoundException):
		case !x.ok() || state == "Creating" || state == "Updating":
			fx.violate(converges, "a wait for convergence returned, but the key is not ready (%s): %v", state, x)
		case first == nil:
			first = x
		case sharedProperties(x) != sharedProperties(first):
			fx.violate(converges, "a wait for convergence returned, but %s has %s and %s has %s",
				first.region, sharedProperties(first), x.region, sharedProperties(x))
		}
	}
}

// sharedProperties returns the part of a DescribeKey response that all Regions must agree on.
func sharedProperties(e *exchange) string {
	var out struct {
		KeyMetadata struct {
			CurrentKeyMaterialID     string
			MultiRegionConfiguration struct {
				PrimaryKey  struct{ Region string }
				ReplicaKeys []struct{ Region string }
			}
		}
	}
	_ = json.Unmarshal(e.body, &out) // the body has been decoded before
	return fmt.Sprintf("%+v", out.KeyMetadata)
}

// checkHeal checks that `heal --all` removes every fault, and that the Regions then converge.
func (fx *fixture) checkHeal() {
	if !fx.must(converges, "POST", "/heal", `{"all": true}`, nil) {
		return
	}
	if left := fx.listFaults(); slices.ContainsFunc(left, func(f controlapi.Fault) bool { return !f.AtStart }) {
		fx.violate(converges, "heal --all left the faults %v", left)
	}
	if fx.listFaults().has(controlapi.KindLag) { // heal restores the setting at start
		fx.must(converges, "DELETE", "/faults/lag", "", nil)
	}
	fx.endRound() // the healed faults excuse no later request
	wait := fx.beginWait()
	if fx.must(converges, "POST", "/converge", `{"timeout": "2m"}`, nil) {
		fx.checkVisible(wait, "", "X-Meridian-Consistency", "strong")
	}
}

// runCheckers runs the checkers of chaos tests on a healed cluster.
func (fx *fixture) runCheckers() {
	fx.recorder.Mark(history.Quiet)
	fx.checkVisible(fx.beginWait(), "", "X-Meridian-Consistency", "strong")
	fx.endRound()
	fx.checkHistory()
	done, cancel := context.WithCancel(fx.ctx)
	cancel() // the auditors then make only their final pass
	fx.checkVerdict(chaos.Invariants(done, fx.server.Cluster.Cluster))
	fx.checkVerdict(fx.canary.Audit(done, fx.server.Cluster.Cluster))
	if v, err := fx.server.Client().Verify(fx.ctx); err != nil || !v.OK {
		fx.violate(checkers, "replaying the event logs: %v\n%s", err, v.Text())
	}
}

func (fx *fixture) checkVerdict(v clients.Verdict) {
	if !v.OK() {
		fx.violate(checkers, "%v", v)
	}
}

// checkHistory checks all requests of the run, across its resets and restarts.
func (fx *fixture) checkHistory() {
	recording.NewFaultMarker(faultlog.Open(fx.server.Dir, nil), fx.recorder).Write()
	kmstest.OK(fx.t, fx.recorder.Flush())
	h, err := history.Read(bytes.NewReader(fx.history.Bytes()))
	kmstest.OK(fx.t, err)
	for _, v := range clients.CheckAll(h, clients.Options{}) {
		fx.checkVerdict(v)
	}
}

func (fx *fixture) newHistory() {
	fx.history = new(bytes.Buffer)
	var err error
	fx.recorder, err = history.NewRecorder(fx.history, history.Header{})
	kmstest.OK(fx.t, err)
}

// forgetKeys starts over after a round with a reset.
func (fx *fixture) forgetKeys() {
	fx.keys = [keySlots]*key{}
	fx.created = nil
	fx.resets++
}

// volatile matches the JSON fields that differ between two new servers: times, identifiers, and
// positions in logs.
var volatile = regexp.MustCompile(
	`"(now|time|clusterId|id|requestId|digest|seq|term|last|head|featureLevel|linkUp|[a-zA-Z]*Date|createdAt|` +
		`CiphertextBlob|Plaintext|GrantId|GrantToken|[a-zA-Z]*KeyMaterialId)":("[^"]*"|[^,}\]]*)`,
)

var materialID = regexp.MustCompile(`[0-9a-f]{64}`)

// recentElections depends on the age of a server, and is omitted once its first election is a minute old.
var recentElections = regexp.MustCompile(`"recentElections":\d+,`)

func withoutVolatile(text []byte) string {
	text = recentElections.ReplaceAll(text, nil)
	return string(materialID.ReplaceAll(volatile.ReplaceAll(text, []byte(`"$1":_`)), []byte("_")))
}

// describeServer returns the response of every route that reads and needs no input, by route. The
// event and audit logs of a new server depend on timing, so it keeps only their mentions of accounts.
func (fx *fixture) describeServer() map[string]string {
	fx.must(converges, "POST", "/converge", "", nil)
	responses := map[string]string{}
	for _, rt := range fx.routes {
		unaffected := rt.ID == "getOpenAPI" || rt.ID == "getFaultHistory" // the history includes the reset
		if rt.method != "GET" || strings.Contains(rt.path, "{") || unaffected {
			continue
		}
		if rt.ID == "explainRequest" && fx.mode.seeded { // it has no filter for the clients of the seeded names
			continue
		}
		target := rt.path
		if rt.ID == "listCalls" && fx.mode.seeded { // without the clients of the seeded names
			target += "?account=" + accounts[0]
		}
		_, body := fx.api(rt.method, target, "")
		responses[rt.path] = withoutVolatile(body)
		if rt.ID == "listEvents" || rt.ID == "listAudit" {
			responses[rt.path] = fmt.Sprint(regexp.MustCompile(strings.Join(accounts, "|")).FindAllString(string(body), 1))
		}
	}
	return responses
}

// checkReset checks that a reset makes the server equal to a new one.
func (fx *fixture) checkReset() {
	if !fx.must(resets, "POST", "/reset", "", nil) {
		return
	}
	got := fx.describeServer()
	for _, path := range slices.Sorted(maps.Keys(got)) {
		if got[path] != fx.whenNew[path] {
			fx.violate(resets, "after a reset, GET %s returns\n%s\nbut a new server returns\n%s", path, got[path], fx.whenNew[path])
		}
	}
}

// transcript sends the plan's KMS requests one at a time, and returns the responses without the values
// that are random by design.
func (fx *fixture) transcript(p plan) (responses []string) {
	// Steps begin at fixed times, so that what depends on Region time is the same in every mode.
	const interval = time.Second
	fx.unpaged = true // random IDs decide what a page holds
	begin := time.Now()
	for i, s := range p.steps {
		time.Sleep(time.Until(begin.Add(time.Duration(i) * interval)))
		fx.keyFor(s.kms)
		fx.must(converges, "POST", "/converge", "", nil)
		text := ""
		if x := fx.kms(s.kms); x != nil {
			text = fmt.Sprint(x.status, " ", withoutVolatile(x.body))
		}
		for n, k := range fx.created {
			text = strings.ReplaceAll(text, k.ID, fmt.Sprint("KEY", n))
		}
		if s.kms.operation == "ListKeys" || s.kms.operation == "ListGrants" { // in the order of the random IDs
			words := regexp.MustCompile(`[\w:/-]+`).FindAllString(text, -1)
			text = fmt.Sprint(slices.Sorted(slices.Values(words)))
		}
		responses = append(responses, text)
		fx.must(converges, "POST", "/converge", "", nil)
		fx.endRound()
	}
	return responses
}
