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

func (w *fixture) beginWait() waitStart { return waitStart{w.ticks.Add(1), time.Now()} }

// checkVisible checks that every Region shows the writes that preceded a successful wait for
// convergence. If only is not empty, the wait was for that key.
//
// It skips a key that was written after the wait began, because the Regions may rightly disagree
// about it. The other keys are checked even while clients write.
func (w *fixture) checkVisible(wait waitStart, only string, headers ...string) {
	if w.round.resets || w.round.advancesClock { // these change keys without a KMS request
		return
	}
	if w.mode.level != "" && headers == nil { // the cluster's level may allow a stale response
		headers = []string{"X-Meridian-Consistency", "strong"}
	}
	w.mu.Lock()
	keys := slices.Clone(w.created)
	w.mu.Unlock()
	var checks []func()
	for _, k := range keys {
		if only == "" || only == k.ID {
			checks = append(checks, func() { w.checkKeyVisible(k, wait, headers) })
		}
	}
	concurrently(checks)
}

// checkNoConvergence checks that a wait for convergence fails if a Region has just stopped. That Region
// may hold writes that its peers do not know of, and they may not have noticed yet that it is gone.
func (w *fixture) checkNoConvergence(faults faultList) {
	if !slices.ContainsFunc(w.mode.regions, faults.stops) {
		return
	}
	if status, _ := w.api("POST", "/converge", `{"timeout": "10ms"}`); status == http.StatusNoContent {
		w.violate(converges, "a wait for convergence returned despite the faults %v", faults)
	}
}

func (w *fixture) checkKeyVisible(k *key, wait waitStart, headers []string) {
	snapshot := func() (_ key, untouched bool) {
		w.mu.Lock()
		defer w.mu.Unlock()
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
			responses[i] = w.call(k.Account, region, "DescribeKey", map[string]any{"KeyId": k.ID}, headers...)
		})
	}
	concurrently(reads)
	if _, untouched := snapshot(); !untouched {
		return
	}
	w.stats.count("keys read after convergence")
	var first *exchange
	for _, x := range responses {
		state := x.text("KeyMetadata.KeyState")
		switch {
		case !x.genuine() || (known.deletable && x.code == kmsapi.NotFoundException):
		case !x.ok() || state == "Creating" || state == "Updating":
			w.violate(converges, "a wait for convergence returned, but the key is not ready (%s): %v", state, x)
		case first == nil:
			first = x
		case sharedProperties(x) != sharedProperties(first):
			w.violate(converges, "a wait for convergence returned, but %s has %s and %s has %s",
				first.region, sharedProperties(first), x.region, sharedProperties(x))
		}
	}
}

// sharedProperties returns the part of a DescribeKey response that all Regions must agree on.
func sharedProperties(x *exchange) string {
	var out struct {
		KeyMetadata struct {
			CurrentKeyMaterialID     string
			MultiRegionConfiguration struct {
				PrimaryKey  struct{ Region string }
				ReplicaKeys []struct{ Region string }
			}
		}
	}
	_ = json.Unmarshal(x.body, &out) // the body has been decoded before
	return fmt.Sprintf("%+v", out.KeyMetadata)
}

// checkHeal checks that `heal --all` removes every fault, and that the Regions then converge.
func (w *fixture) checkHeal() {
	if !w.must(converges, "POST", "/heal", `{"all": true}`, nil) {
		return
	}
	if left := w.listFaults(); slices.ContainsFunc(left, func(f controlapi.Fault) bool { return !f.AtStart }) {
		w.violate(converges, "heal --all left the faults %v", left)
	}
	if w.listFaults().has(controlapi.KindLag) { // heal restores the setting at start
		w.must(converges, "DELETE", "/faults/lag", "", nil)
	}
	w.endRound() // the healed faults excuse no later request
	wait := w.beginWait()
	if w.must(converges, "POST", "/converge", `{"timeout": "2m"}`, nil) {
		w.checkVisible(wait, "", "X-Meridian-Consistency", "strong")
	}
}

// runCheckers runs the checkers of chaos tests on a healed cluster.
func (w *fixture) runCheckers() {
	w.recorder.Mark(history.Quiet)
	w.checkVisible(w.beginWait(), "", "X-Meridian-Consistency", "strong")
	w.endRound()
	w.checkHistory()
	done, cancel := context.WithCancel(w.ctx)
	cancel() // the auditors then make only their final pass
	w.checkVerdict(chaos.Invariants(done, w.server.Cluster.Cluster))
	w.checkVerdict(w.canary.Audit(done, w.server.Cluster.Cluster))
	if v, err := w.server.Client().Verify(w.ctx); err != nil || !v.OK {
		w.violate(checkers, "replaying the event logs: %v\n%s", err, v.Text())
	}
}

func (w *fixture) checkVerdict(v clients.Verdict) {
	if !v.OK() {
		w.violate(checkers, "%v", v)
	}
}

// checkHistory checks all requests of the run, across its resets and restarts.
func (w *fixture) checkHistory() {
	recording.NewFaultMarker(faultlog.Open(w.server.Dir, nil), w.recorder).Write()
	kmstest.OK(w.t, w.recorder.Flush())
	h, err := history.Read(bytes.NewReader(w.history.Bytes()))
	kmstest.OK(w.t, err)
	for _, v := range clients.All(h, clients.Options{}) {
		w.checkVerdict(v)
	}
}

func (w *fixture) newHistory() {
	w.history = new(bytes.Buffer)
	var err error
	w.recorder, err = history.NewRecorder(w.history, history.Header{})
	kmstest.OK(w.t, err)
}

// forgetKeys starts over after a round with a reset.
func (w *fixture) forgetKeys() {
	w.keys = [keySlots]*key{}
	w.created = nil
	w.resets++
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
func (w *fixture) describeServer() map[string]string {
	w.must(converges, "POST", "/converge", "", nil)
	responses := map[string]string{}
	for _, rt := range w.routes {
		unaffected := rt.ID == "getOpenAPI" || rt.ID == "getFaultHistory" // the history includes the reset
		if rt.method != "GET" || strings.Contains(rt.path, "{") || unaffected {
			continue
		}
		if rt.ID == "explainRequest" && w.mode.seeded { // it has no filter for the clients of the seeded names
			continue
		}
		target := rt.path
		if rt.ID == "listCalls" && w.mode.seeded { // without the clients of the seeded names
			target += "?account=" + accounts[0]
		}
		_, body := w.api(rt.method, target, "")
		responses[rt.path] = withoutVolatile(body)
		if rt.ID == "listEvents" || rt.ID == "listAudit" {
			responses[rt.path] = fmt.Sprint(regexp.MustCompile(strings.Join(accounts, "|")).FindAllString(string(body), 1))
		}
	}
	return responses
}

// checkReset checks that a reset makes the server equal to a new one.
func (w *fixture) checkReset() {
	if !w.must(resets, "POST", "/reset", "", nil) {
		return
	}
	got := w.describeServer()
	for _, path := range slices.Sorted(maps.Keys(got)) {
		if got[path] != w.whenNew[path] {
			w.violate(resets, "after a reset, GET %s returns\n%s\nbut a new server returns\n%s", path, got[path], w.whenNew[path])
		}
	}
}

// transcript sends the plan's KMS requests one at a time, and returns the responses without the values
// that are random by design.
func (w *fixture) transcript(p plan) (responses []string) {
	// Steps begin at fixed times, so that what depends on Region time is the same in every mode.
	const interval = time.Second
	w.unpaged = true // random IDs decide what a page holds
	begin := time.Now()
	for i, s := range p.steps {
		time.Sleep(time.Until(begin.Add(time.Duration(i) * interval)))
		w.keyFor(s.kms)
		w.must(converges, "POST", "/converge", "", nil)
		text := ""
		if x := w.kms(s.kms); x != nil {
			text = fmt.Sprint(x.status, " ", withoutVolatile(x.body))
		}
		for n, k := range w.created {
			text = strings.ReplaceAll(text, k.ID, fmt.Sprint("KEY", n))
		}
		if s.kms.operation == "ListKeys" || s.kms.operation == "ListGrants" { // in the order of the random IDs
			words := regexp.MustCompile(`[\w:/-]+`).FindAllString(text, -1)
			text = fmt.Sprint(slices.Sorted(slices.Values(words)))
		}
		responses = append(responses, text)
		w.must(converges, "POST", "/converge", "", nil)
		w.endRound()
	}
	return responses
}
