package chaos_test

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// This file checks that requests experience the faults that the server reports, and no others.

const (
	// recoveryTime is how long a Region may take to elect a leader, or to notice that a peer is gone.
	recoveryTime = 15 * time.Second
	// promptly limits a request that no fault affects. Only waiting takes virtual time.
	promptly = time.Second
)

// faultList is a list of faults that were, or may have been, active.
type faultList []controlapi.Fault

func (w *fixture) listFaults() faultList {
	var list controlapi.Faults
	w.must(reported, "GET", "/faults", "", &list)
	return list.Faults
}

func (l faultList) String() string {
	var texts []string
	for _, f := range l {
		texts = append(texts, cmp.Or(f.Text, string(f.Kind)+" "+f.A))
	}
	return "[" + strings.Join(texts, "; ") + "]"
}

func (l faultList) has(kind fault.Kind) bool {
	return slices.ContainsFunc(l, func(f controlapi.Fault) bool { return f.Kind == kind })
}

func (l faultList) hasID(id string) bool {
	return slices.ContainsFunc(l, func(f controlapi.Fault) bool { return f.ID == id })
}

// stops reports whether the list says that a node or a whole Region is stopped.
func (l faultList) stops(name string) bool {
	return l.hasID("stopped:"+name) || l.hasID("stopped:"+layout.RegionOf(name))
}

// disturbs reports whether a fault affects the nodes of a Region, or the network between them.
func (l faultList) disturbs(region string) bool {
	return slices.ContainsFunc(l, func(f controlapi.Fault) bool {
		inside := f.Kind == controlapi.KindStopped || layout.RegionOf(f.B) == region
		return inside && layout.RegionOf(f.A) == region
	})
}

// rulesFor returns the rules that may match a request.
func (l faultList) rulesFor(account, region, operation string) (matching []*rules.Rule) {
	admits := func(list, name string) bool { return list == "" || slices.Contains(strings.Split(list, ","), name) }
	for _, f := range l {
		r := f.Request
		if r == nil || !admits(r.Region, region) || !admits(r.Operation, operation) {
			continue
		}
		if admits(r.Account, account) && (r.Caller == "" || strings.Contains(r.Caller, account)) {
			matching = append(matching, r)
		}
	}
	return matching
}

func hasEffect(list []*rules.Rule, effect rules.Effect) bool {
	return slices.ContainsFunc(list, func(r *rules.Rule) bool { return r.Effect == effect })
}

func hangs(list []*rules.Rule) bool {
	return slices.ContainsFunc(list, func(r *rules.Rule) bool { return r.Mode == rules.ModeHang })
}

// clientTimeout gives up early on a request that a rule may hold forever, because virtual time costs
// CPU time.
func (w *fixture) clientTimeout(account, region, operation string) time.Duration {
	if hangs(w.listed.rulesFor(account, region, operation)) {
		return 2 * time.Second
	}
	return kmsTimeout
}

// noteFaults records the faults that a control request may have injected, because they may be gone
// again when the round ends. A route that is not named here must not disturb any request.
func (w *fixture) noteFaults(c *controlRequest, status int, response []byte) {
	if status >= 400 && status < 500 {
		return // a rejected request must change nothing
	}
	var added faultList
	switch c.ID {
	case "addRule":
		rule := new(rules.Rule)
		_ = json.Unmarshal(response, rule) // an error response adds an empty rule
		added = faultList{{Request: rule, Text: rule.String()}}
	case "addNetworkFault":
		added = make(faultList, 1)
		_ = json.Unmarshal(response, &added[0])
	case "setThrottle":
		added = faultList{{Rule: fault.Rule{Kind: controlapi.KindThrottle}}}
	case "setConsistency":
		added = faultList{{Rule: fault.Rule{Kind: controlapi.KindConsistency}}}
	case "stopRegion", "killNodes", "stopNodes", "restartNodes":
		for _, region := range w.mode.regions {
			if !strings.Contains(c.target+c.json, region) {
				continue
			}
			f := controlapi.Fault{Rule: fault.Rule{Kind: controlapi.KindStopped, A: region}}
			if c.ID == "stopRegion" {
				var outage controlapi.Outage
				_ = json.Unmarshal([]byte(c.json), &outage) // the server has accepted it
				f.Request = &rules.Rule{Effect: rules.Outage, Region: region, Mode: outage.Mode}
			}
			added = append(added, f)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.added = append(w.added, added...)
}

// checkEffect checks that the list of faults reflects a successful control request.
func (w *fixture) checkEffect(c *controlRequest, body string, response []byte) {
	var out struct {
		ID    string
		Nodes []string
	}
	_ = json.Unmarshal(response, &out) // most routes have neither field
	if c.ID == "stopRegion" || c.ID == "startRegion" {
		out.Nodes = []string{strings.Split(c.target, "/")[2]}
	}
	list := w.listFaults()
	ok := true
	switch c.ID {
	case "addRule", "addNetworkFault":
		ok = list.hasID(out.ID) || strings.Contains(body, `"for"`)
	case "removeRule", "removeFault":
		ok = !list.hasID(out.ID)
	case "stopRegion", "killNodes", "stopNodes":
		ok = !slices.ContainsFunc(out.Nodes, func(name string) bool { return !list.stops(name) })
		w.checkNoConvergence(list)
	case "startRegion", "startNodes", "restartNodes":
		ok = !slices.ContainsFunc(out.Nodes, list.stops)
	}
	if !ok {
		w.violate(reported, "%v succeeded, but the faults are %v", c, list)
	}
}

// checkExchange checks a request's outcome against the faults that may have been active in its round.
func (w *fixture) checkExchange(x *exchange, possible faultList) {
	matching := possible.rulesFor(x.account, x.region, x.operation)
	w.checkDocumented(x, matching)
	if x.timedOut && !hangs(matching) {
		w.violate(alive, "no response: %v", x)
	}
	if w.round.resets { // a reset interrupts every Region, and clears the request log
		return
	}
	if !x.timedOut && (x.logged == nil || x.logged.Status != x.status || x.logged.Error != x.code) {
		w.violate(reported, "the request log has %+v for %v", x.logged, x)
	}

	effect := x.injected()
	eventual := possible.has(controlapi.KindConsistency)
	disturbed := possible.disturbs(x.region) || x.start.Before(w.recovered[x.region])
	involvesPeer := x.operation == "ReplicateKey" || x.operation == "UpdatePrimaryRegion"
	var problem string
	switch {
	case x.stale && effect != rules.StaleRead && x.logged != nil:
		problem = "a stale response that the request log does not mark"
	case effect == rules.StaleRead && eventual:
	case effect != "" && !hasEffect(matching, effect):
		problem = "the effect " + string(effect)
	case effect != "" && effect != rules.Latency:
	case x.code == kmsapi.ThrottlingException && !possible.has(controlapi.KindThrottle):
		problem = "throttling"
	case disturbed || (x.timedOut && hangs(matching)):
	case x.status == 0 || x.status >= 500:
		problem = "a failure"
	case x.took > promptly && !hasEffect(matching, rules.Latency) && !involvesPeer:
		problem = "a delay"
	}
	if problem != "" {
		w.violate(isolated, "no fault explains %s: %v; the faults were %v", problem, x, possible)
	}
	if !w.round.changesFaults {
		w.checkFaultsApply(x)
	}
}

// checkFaultsApply checks that a request did not escape a fault that was listed throughout its round.
func (w *fixture) checkFaultsApply(x *exchange) {
	if x.ok() && w.listed.hasID("stopped:"+x.region) {
		w.violate(reported, "%s is listed as stopped, but served %v", x.region, x)
	}
	decided := false // an older rule has decided the outcome, so newer ones can only delay it
	for _, r := range w.listed.rulesFor(x.account, x.region, x.operation) {
		always := r.Skip == 0 && r.Count == 0 && r.Probability == 0 && r.Key+r.Caller+r.For == ""
		switch {
		case r.Effect == rules.ShortPage:
			decided = x.injected() == rules.ShortPage
		case !always || r.Effect == rules.StaleRead:
		case r.Effect == rules.Latency && x.took > 0:
		case r.Effect == rules.Latency || (x.ok() && !decided):
			w.violate(reported, "the rule %q did not affect %v", r, x)
		}
	}
}

// checkDocumented checks that AWS documents a response, unless a rule asked for that very error.
func (w *fixture) checkDocumented(x *exchange, matching []*rules.Rule) {
	if x.ok() || x.status == 0 {
		return
	}
	if slices.ContainsFunc(matching, func(r *rules.Rule) bool { return r.Error != "" && r.Error == x.code }) {
		return
	}
	op, _ := kmsapi.Lookup(x.operation)
	common := []string{
		kmsapi.AccessDeniedException, kmsapi.KMSInternalException, kmsapi.ThrottlingException, kmsapi.ValidationException,
	}
	eventual := []string{kmsapi.NotFoundException, kmsapi.KMSInvalidStateException, kmsapi.DisabledException}
	switch {
	case x.code == kmsapi.InvalidCiphertextException:
		w.violate(documented, "a valid ciphertext was called invalid: %v", x)
	case !slices.Contains(op.Errors, x.code) && !slices.Contains(common, x.code):
		w.violate(documented, "AWS does not list this error for the operation: %v", x)
	case x.code == kmsapi.KMSInternalException && x.status != http.StatusInternalServerError:
		w.violate(documented, "wrong status: %v", x)
	case x.stale && (x.status >= 500 || (op.Mutating() && !slices.Contains(eventual, x.code))):
		w.violate(documented, "eventual consistency does not explain %v", x)
	}
}

// checkReports compares the server's reports with each other, and sends requests that the faults must
// or must not affect.
func (w *fixture) checkReports() {
	var status view.Status
	if !w.must(reported, "GET", "/status", "", &status) {
		return
	}
	var running []string
	for _, r := range status.Regions {
		for _, n := range r.Nodes {
			stopped := w.listed.stops(n.Name)
			if (n.State == view.Stopped) != stopped || (n.State == view.Running) == stopped {
				w.violate(reported, "status says that %s is %s, but the faults are %v", n.Name, n.State, w.listed)
			}
			if !n.Ready && !w.listed.disturbs(r.Region) && time.Now().After(w.recovered[r.Region]) {
				w.violate(reported, "status says that %s is not ready, but the faults are %v", n.Name, w.listed)
			}
		}
		if !w.listed.disturbs(r.Region) {
			running = append(running, r.Region)
		}
	}
	for _, f := range w.listed {
		inStatus := slices.ContainsFunc(status.Faults, func(r fault.Rule) bool { return r.ID() == f.ID })
		switch {
		case f.IsNetwork() && f.Until.IsZero() && !inStatus,
			f.Kind == controlapi.KindSyncPaused && !slices.Contains(status.SyncPaused, f.A):
			w.violate(reported, "status omits the fault %q", f.Text)
		}
	}
	w.checkLinks()
	var probes []func()
	for _, r := range status.Regions {
		for _, account := range accounts {
			probes = append(probes, func() { w.call(account, r.Region, "ListKeys", map[string]any{}) })
		}
	}
	concurrently(probes)
	w.checkReplicationBlocked(running)
	if w.listed.has(controlapi.KindConsistency) && len(running) > 0 {
		w.decryptAfterRotation(running[0])
	}
}

// decryptAfterRotation lets stale reads meet a ciphertext whose key material is newer than its key.
func (w *fixture) decryptAfterRotation(region string) {
	k, _ := w.createKey(&kmsRequest{region: region})
	if k == nil {
		return
	}
	time.Sleep(2 * time.Second)
	strong := []string{"X-Meridian-Consistency", "strong"}
	w.call(k.Account, region, "RotateKeyOnDemand", map[string]any{"KeyId": k.ID}, strong...)
	time.Sleep(10 * time.Millisecond) // a rotation may end after its response
	x := w.call(k.Account, region, "GenerateDataKey", map[string]any{"KeyId": k.ID, "KeySpec": "AES_256"}, strong...)
	if !x.ok() {
		return
	}
	for range 4 {
		w.call(k.Account, region, "Decrypt", map[string]any{"CiphertextBlob": x.text("CiphertextBlob")})
	}
}

// checkLinks checks that every link to a stopped Region is reported as down.
func (w *fixture) checkLinks() {
	for deadline := time.Now().Add(recoveryTime); ; time.Sleep(time.Second) {
		var report controlapi.Replication
		w.must(reported, "GET", "/replication", "", &report)
		wrong := ""
		for _, l := range report.Links {
			if l.LinkUp && w.listed.hasID("stopped:"+l.To) {
				wrong = l.From + " to " + l.To
			}
		}
		if wrong == "" {
			return
		}
		if time.Now().After(deadline) {
			w.violate(reported, "the link from %s is shown as up, but that Region is stopped", wrong)
			return
		}
	}
}

// checkReplicationBlocked checks that a new replica does not cross the first partition or pause
// between running Regions.
func (w *fixture) checkReplicationBlocked(running []string) {
	for _, f := range w.listed {
		from, to := f.A, f.B
		switch {
		case f.Kind == controlapi.KindSyncPaused && len(running) > 0:
			to = running[0]
		case f.Kind != fault.Partition || f.OneWay || !f.Until.IsZero():
			continue
		}
		if from == to || !slices.Contains(running, from) || !slices.Contains(running, to) {
			continue
		}
		k, _ := w.createKey(&kmsRequest{region: from})
		if k == nil {
			return
		}
		w.kms(&kmsRequest{operation: "ReplicateKey", region: from, other: to})
		time.Sleep(time.Second)
		if x := w.call(k.Account, to, "DescribeKey", map[string]any{"KeyId": k.ID}); x.ok() {
			w.violate(reported, "a replica arrived despite the fault %q: %v", f.Text, x)
		}
		return
	}
}

// endRound checks the round's requests, and reads the faults for the next one.
func (w *fixture) endRound() {
	if w.checkAlive() {
		after := w.listFaults()
		possible := slices.Concat(w.listed, w.added, after)
		if w.round.changesFaults { // several routes restore the settings at start
			possible = append(possible, w.atStart...)
		}
		for _, x := range w.exchanges {
			w.checkExchange(x, possible)
		}
		for _, region := range w.mode.regions {
			if w.mode.nodes > 1 && possible.disturbs(region) {
				w.recovered[region] = time.Now().Add(recoveryTime)
			}
		}
		w.listed = after
		var log controlapi.Calls
		w.must(reported, "GET", "/calls?account=999999999999", "", &log)
		w.lastCall = log.Last
	}
	w.added = nil
	w.exchanges = nil
	kmstest.OK(w.t, w.recorder.Flush())
}
