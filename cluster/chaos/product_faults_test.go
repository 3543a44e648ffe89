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

func (fx *fixture) listFaults() faultList {
	var list controlapi.Faults
	fx.must(reported, "GET", "/faults", "", &list)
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
func (fx *fixture) clientTimeout(account, region, operation string) time.Duration {
	if hangs(fx.listed.rulesFor(account, region, operation)) {
		return 2 * time.Second
	}
	return kmsTimeout
}

// noteFaults records the faults that a control request may have injected, because they may be gone
// again when the round ends. A route that is not named here must not disturb any request.
func (fx *fixture) noteFaults(c *controlRequest, status int, response []byte) {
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
		for _, region := range fx.mode.regions {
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
	fx.mu.Lock()
	defer fx.mu.Unlock()
	fx.added = append(fx.added, added...)
}

// checkEffect checks that the list of faults reflects a successful control request.
func (fx *fixture) checkEffect(c *controlRequest, body string, response []byte) {
	var out struct {
		ID    string
		Nodes []string
	}
	_ = json.Unmarshal(response, &out) // most routes have neither field
	if c.ID == "stopRegion" || c.ID == "startRegion" {
		out.Nodes = []string{strings.Split(c.target, "/")[2]}
	}
	list := fx.listFaults()
	ok := true
	switch c.ID {
	case "addRule", "addNetworkFault":
		ok = list.hasID(out.ID) || strings.Contains(body, `"for"`)
	case "removeRule", "removeFault":
		ok = !list.hasID(out.ID)
	case "stopRegion", "killNodes", "stopNodes":
		ok = !slices.ContainsFunc(out.Nodes, func(name string) bool { return !list.stops(name) })
		fx.checkNoConvergence(list)
	case "startRegion", "startNodes", "restartNodes":
		ok = !slices.ContainsFunc(out.Nodes, list.stops)
	}
	if !ok {
		fx.violate(reported, "%v succeeded, but the faults are %v", c, list)
	}
}

// checkExchange checks a request's outcome against the faults that may have been active in its round.
func (fx *fixture) checkExchange(e *exchange, possible faultList) {
	matching := possible.rulesFor(e.account, e.region, e.operation)
	fx.checkDocumented(e, matching)
	if e.timedOut && !hangs(matching) {
		fx.violate(alive, "no response: %v", e)
	}
	if fx.round.resets { // a reset interrupts every Region, and clears the request log
		return
	}
	if !e.timedOut && (e.logged == nil || e.logged.Status != e.status || e.logged.Error != e.code) {
		fx.violate(reported, "the request log has %+v for %v", e.logged, e)
	}

	effect := e.injected()
	eventual := possible.has(controlapi.KindConsistency)
	disturbed := possible.disturbs(e.region) || e.start.Before(fx.recovered[e.region])
	involvesPeer := e.operation == "ReplicateKey" || e.operation == "UpdatePrimaryRegion"
	var problem string
	switch {
	case e.stale && effect != rules.StaleRead && e.logged != nil:
		problem = "a stale response that the request log does not mark"
	case effect == rules.StaleRead && eventual:
	case effect != "" && !hasEffect(matching, effect):
		problem = "the effect " + string(effect)
	case effect != "" && effect != rules.Latency:
	case e.code == kmsapi.ThrottlingException && !possible.has(controlapi.KindThrottle):
		problem = "throttling"
	case disturbed || (e.timedOut && hangs(matching)):
	case e.status == 0 || e.status >= 500:
		problem = "a failure"
	case e.took > promptly && !hasEffect(matching, rules.Latency) && !involvesPeer:
		problem = "a delay"
	}
	if problem != "" {
		fx.violate(isolated, "no fault explains %s: %v; the faults were %v", problem, e, possible)
	}
	if !fx.round.changesFaults {
		fx.checkFaultsApply(e)
	}
}

// checkFaultsApply checks that a request did not escape a fault that was listed throughout its round.
func (fx *fixture) checkFaultsApply(e *exchange) {
	if e.ok() && fx.listed.hasID("stopped:"+e.region) {
		fx.violate(reported, "%s is listed as stopped, but served %v", e.region, e)
	}
	decided := false // an older rule has decided the outcome, so newer ones can only delay it
	for _, r := range fx.listed.rulesFor(e.account, e.region, e.operation) {
		always := r.Skip == 0 && r.Count == 0 && r.Probability == 0 && r.Key+r.Caller+r.For == ""
		switch {
		case r.Effect == rules.ShortPage:
			decided = e.injected() == rules.ShortPage
		case !always || r.Effect == rules.StaleRead:
		case r.Effect == rules.Latency && e.took > 0:
		case r.Effect == rules.Latency || (e.ok() && !decided):
			fx.violate(reported, "the rule %q did not affect %v", r, e)
		}
	}
}

// checkDocumented checks that AWS documents a response, unless a rule asked for that very error.
func (fx *fixture) checkDocumented(e *exchange, matching []*rules.Rule) {
	if e.ok() || e.status == 0 {
		return
	}
	if slices.ContainsFunc(matching, func(r *rules.Rule) bool { return r.Error != "" && r.Error == e.code }) {
		return
	}
	op, _ := kmsapi.Lookup(e.operation)
	common := []string{
		kmsapi.AccessDeniedException, kmsapi.KMSInternalException, kmsapi.ThrottlingException, kmsapi.ValidationException,
	}
	eventual := []string{kmsapi.NotFoundException, kmsapi.KMSInvalidStateException, kmsapi.DisabledException}
	switch {
	case e.code == kmsapi.InvalidCiphertextException:
		fx.violate(documented, "a valid ciphertext was called invalid: %v", e)
	case !slices.Contains(op.Errors, e.code) && !slices.Contains(common, e.code):
		fx.violate(documented, "AWS does not list this error for the operation: %v", e)
	case e.code == kmsapi.KMSInternalException && e.status != http.StatusInternalServerError:
		fx.violate(documented, "wrong status: %v", e)
	case e.stale && (e.status >= 500 || (op.Mutating() && !slices.Contains(eventual, e.code))):
		fx.violate(documented, "eventual consistency does not explain %v", e)
	}
}

// checkReports compares the server's reports with each other, and sends requests that the faults must
// or must not affect.
func (fx *fixture) checkReports() {
	var status view.Status
	if !fx.must(reported, "GET", "/status", "", &status) {
		return
	}
	var running []string
	for _, r := range status.Regions {
		for _, n := range r.Nodes {
			stopped := fx.listed.stops(n.Name)
			if (n.State == view.Stopped) != stopped || (n.State == view.Running) == stopped {
				fx.violate(reported, "status says that %s is %s, but the faults are %v", n.Name, n.State, fx.listed)
			}
			if !n.Ready && !fx.listed.disturbs(r.Region) && time.Now().After(fx.recovered[r.Region]) {
				fx.violate(reported, "status says that %s is not ready, but the faults are %v", n.Name, fx.listed)
			}
		}
		if !fx.listed.disturbs(r.Region) {
			running = append(running, r.Region)
		}
	}
	for _, f := range fx.listed {
		inStatus := slices.ContainsFunc(status.Faults, func(r fault.Rule) bool { return r.ID() == f.ID })
		switch {
		case f.IsNetwork() && f.Until.IsZero() && !inStatus,
			f.Kind == controlapi.KindSyncPaused && !slices.Contains(status.SyncPaused, f.A):
			fx.violate(reported, "status omits the fault %q", f.Text)
		}
	}
	fx.checkLinks()
	var probes []func()
	for _, r := range status.Regions {
		for _, account := range accounts {
			probes = append(probes, func() { fx.call(account, r.Region, "ListKeys", map[string]any{}) })
		}
	}
	concurrently(probes)
	fx.checkReplicationBlocked(running)
	if fx.listed.has(controlapi.KindConsistency) && len(running) > 0 {
		fx.decryptAfterRotation(running[0])
	}
}

// decryptAfterRotation lets stale reads meet a ciphertext whose key material is newer than its key.
func (fx *fixture) decryptAfterRotation(region string) {
	k, _ := fx.createKey(&kmsRequest{region: region})
	if k == nil {
		return
	}
	time.Sleep(2 * time.Second)
	strong := []string{"X-Meridian-Consistency", "strong"}
	fx.call(k.Account, region, "RotateKeyOnDemand", map[string]any{"KeyId": k.ID}, strong...)
	time.Sleep(10 * time.Millisecond) // a rotation may end after its response
	x := fx.call(k.Account, region, "GenerateDataKey", map[string]any{"KeyId": k.ID, "KeySpec": "AES_256"}, strong...)
	if !x.ok() {
		return
	}
	for range 4 {
		fx.call(k.Account, region, "Decrypt", map[string]any{"CiphertextBlob": x.text("CiphertextBlob")})
	}
}

// checkLinks checks that every link to a stopped Region is reported as down.
func (fx *fixture) checkLinks() {
	for deadline := time.Now().Add(recoveryTime); ; time.Sleep(time.Second) {
		var report controlapi.Replication
		fx.must(reported, "GET", "/replication", "", &report)
		wrong := ""
		for _, l := range report.Links {
			if l.LinkUp && fx.listed.hasID("stopped:"+l.To) {
				wrong = l.From + " to " + l.To
			}
		}
		if wrong == "" {
			return
		}
		if time.Now().After(deadline) {
			fx.violate(reported, "the link from %s is shown as up, but that Region is stopped", wrong)
			return
		}
	}
}

// checkReplicationBlocked checks that a new replica does not cross the first partition or pause
// between running Regions.
func (fx *fixture) checkReplicationBlocked(running []string) {
	for _, f := range fx.listed {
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
		k, _ := fx.createKey(&kmsRequest{region: from})
		if k == nil {
			return
		}
		fx.kms(&kmsRequest{operation: "ReplicateKey", region: from, other: to})
		time.Sleep(time.Second)
		if x := fx.call(k.Account, to, "DescribeKey", map[string]any{"KeyId": k.ID}); x.ok() {
			fx.violate(reported, "a replica arrived despite the fault %q: %v", f.Text, x)
		}
		return
	}
}

// endRound checks the round's requests, and reads the faults for the next one.
func (fx *fixture) endRound() {
	if fx.checkAlive() {
		after := fx.listFaults()
		possible := slices.Concat(fx.listed, fx.added, after)
		if fx.round.changesFaults { // several routes restore the settings at start
			possible = append(possible, fx.atStart...)
		}
		for _, x := range fx.exchanges {
			fx.checkExchange(x, possible)
		}
		for _, region := range fx.mode.regions {
			if fx.mode.nodes > 1 && possible.disturbs(region) {
				fx.recovered[region] = time.Now().Add(recoveryTime)
			}
		}
		fx.listed = after
		var log controlapi.Calls
		fx.must(reported, "GET", "/calls?account=999999999999", "", &log)
		fx.lastCall = log.Last
	}
	fx.added = nil
	fx.exchanges = nil
	kmstest.OK(fx.t, fx.recorder.Flush())
}
