package scenario_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/replication/check/modelcheck"
)

const (
	east  = "us-east-1"
	west  = "eu-west-1"
	south = "ap-southeast-2"

	rotate        = "in us-east-1 RotateKeyOnDemand KeyId=$k"
	partitionBoth = "partition us-east-1 eu-west-1"
	threeMembers  = withReplica + "in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=ap-southeast-2\nwait until converged\n"
)

// An interruption is the question what a fault does to a request.
type interruption struct{ setup, request, fault string }

// interruptions returns the questions of docs/race-tables.md.
func interruptions() (all []interruption) {
	const twoRegions = "regions us-east-1 eu-west-1\n"
	for _, q := range []interruption{
		{setup: withKey, request: "in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=eu-west-1"},
		{setup: withReplica, request: movePrimary},
		{setup: withReplica, request: rotate},
		{setup: withReplica, request: "in us-east-1 ScheduleKeyDeletion KeyId=$k"},
		{setup: withReplica, request: "in eu-west-1 ScheduleKeyDeletion KeyId=$k"},
	} {
		for _, fault := range []string{partitionBoth, "stop " + east, "stop " + west} {
			all = append(all, interruption{twoRegions + q.setup, q.request, fault})
		}
	}
	return all
}

// interruptionsInThreeRegions returns questions in which a third Region can pass updates on, or is the one that fails.
func interruptionsInThreeRegions() []interruption {
	const replicate = "in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=ap-southeast-2"
	return []interruption{
		{threeMembers, movePrimary, partitionBoth},
		{threeMembers, movePrimary, "kill us-east-1 ap-southeast-2"},
		{threeMembers, rotate, "isolate ap-southeast-2"},
		{withReplica, replicate, "partition us-east-1 ap-southeast-2"},
	}
}

func (in interruption) String() string { return in.request + ", " + in.fault }

func (in interruption) text() string {
	return in.setup + "together\n" + in.request + "\n" + in.fault + "\nend\n"
}

func (in interruption) outcomes(t *testing.T) *scenario.Race {
	t.Helper()
	report, out := runText(t, in.text())
	if report.Verdict != scenario.Passed {
		t.Fatal(out)
	}
	return finalStep(report).Race
}

func TestInterruptedMove(t *testing.T) {
	report, out := runText(t, interruption{withReplica, movePrimary, partitionBoth}.text()+`expect outcomes 7
expect outcome ok => Enabled PRIMARY, Updating PRIMARY => Enabled PRIMARY, Enabled REPLICA
expect outcome ok => Updating REPLICA, Updating REPLICA => Enabled REPLICA, Enabled PRIMARY
expect no outcome … => Enabled PRIMARY, Enabled PRIMARY
expect no outcome … => … => … PRIMARY, … PRIMARY
check us-east-1 $k is Enabled PRIMARY and converged`)
	if report.Verdict != scenario.Passed {
		t.Fatal(out)
	}
	const row = "2 ok Enabled PRIMARY all Updating PRIMARY use, (move) Enabled PRIMARY, Enabled REPLICA"
	if !strings.Contains(strings.Join(strings.Fields(out), " "), row) {
		t.Errorf("the table lacks the row %q:\n%s", row, out)
	}
	if n := strings.Count(out, "not measured on AWS"); n != 1 {
		t.Errorf("the outcomes are marked %d times, want once:\n%s", n, out)
	}

	encoded, err := json.Marshal(report)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`"fault":{"step":"partition us-east-1 eu-west-1","cut":[["us-east-1","eu-west-1"]]},"provenance":"not measured on AWS"`,
		`{"region":"eu-west-1","primary":"eu-west-1","replicas":["us-east-1"],"accepts":["Encrypt","Decrypt"],"ignores":["UpdatePrimaryRegion"]`,
		`"healed":[[{"region":"us-east-1","state":"Enabled","role":"PRIMARY"},`,
	} {
		if !strings.Contains(string(encoded), want) {
			t.Errorf("the report lacks %s", want)
		}
	}
}

func TestPatternsOfInterruptions(t *testing.T) {
	replicate := interruptions()[0]
	rotation := interruption{withReplica, rotate, "isolate eu-west-1"}
	stopped := interruption{withReplica, movePrimary, "kill us-east-1"}
	third := interruptionsInThreeRegions()[0]
	for _, c := range []struct {
		q       interruption
		pattern string
		want    scenario.Verdict
	}{
		{replicate, "ok => Enabled PRIMARY, missing", scenario.Passed},
		{replicate, "ok => Enabled PRIMARY lists eu-west-1, missing", scenario.Passed},
		{replicate, "ok => Enabled PRIMARY omits eu-west-1, …", scenario.Failed},
		{replicate, "ok => … => Enabled PRIMARY, missing", scenario.Failed},
		{replicate, "ok => … => Enabled, Enabled", scenario.BackendFailed},
		{replicate, "ok => silent, …", scenario.BackendFailed},
		{replicate, "unavailable => …", scenario.BackendFailed},
		{rotation, "ok => Enabled PRIMARY rotations 1, Enabled REPLICA rotating", scenario.Passed},
		{rotation, "ok => Enabled PRIMARY rotating, Enabled REPLICA rotations 1", scenario.Failed},
		// The Region can stop between its commit and its response.
		{stopped, "unavailable => silent, Enabled PRIMARY", scenario.Passed},
		// The move completes only if the Region returns before it times out.
		{stopped, "ok => silent, Updating PRIMARY => Enabled REPLICA, Enabled PRIMARY", scenario.Passed},
		{stopped, "ok => silent, Updating PRIMARY => Enabled PRIMARY, Enabled REPLICA", scenario.Passed},
		{stopped, "ok => Enabled PRIMARY, …", scenario.BackendFailed},
		{third, "ok => Enabled PRIMARY, Updating PRIMARY, Enabled REPLICA of us-east-1", scenario.Passed},
		{interruption{withReplica, movePrimary, ""}, "ok => … => …", scenario.BackendFailed},
	} {
		if report, out := runText(t, c.q.text()+"expect outcome "+c.pattern); report.Verdict != c.want {
			t.Errorf("%s: verdict = %s, want %s:\n%s", c.pattern, report.Verdict, c.want, out)
		}
	}
}

// A table without the column "after the fault" has the same facts below it.
func TestResultsOfHealingBelowTable(t *testing.T) {
	for q, want := range map[interruption]string{
		interruptions()[0]:               "after the fault: Enabled PRIMARY, Enabled REPLICA (from any outcome)\n",
		interruptionsInThreeRegions()[0]: "after the fault: Enabled REPLICA, Enabled PRIMARY, Enabled REPLICA (from 4, 5)\n",
	} {
		if _, out := runText(t, q.text()); !strings.Contains(out, want) {
			t.Errorf("the transcript lacks %q:\n%s", want, out)
		}
	}
}

// TestExportedInterruptions replays each outcome on sim. There it also sends each request that the outcome says a
// Region accepts, which the exported scenario omits because it changes the key.
func TestExportedInterruptions(t *testing.T) {
	sizetest.Slow(t)
	for _, q := range slices.Concat(interruptions(), interruptionsInThreeRegions(), interruptionsOfOtherKeys()) {
		race := q.outcomes(t)
		for i, o := range race.Outcomes {
			if report, out := runText(t, o.Scenario); report.Verdict != scenario.Passed {
				t.Errorf("%v, outcome %d:\n%s", q, i+1, out)
			}
			if len(race.Regions) > 2 {
				continue
			}

			atRest, _, _ := strings.Cut(o.Scenario, "# The fault ends.")
			atRest = strings.Replace(atRest, "regions us-east-1 eu-west-1\n", "", 1) // makes room for another replica
			for _, request := range acceptedWrites(o) {
				if report, out := runText(t, atRest+request); report.Verdict != scenario.Passed {
					t.Errorf("%v, outcome %d does not accept %s:\n%s", q, i+1, request, out)
				}
			}
		}
	}
}

// acceptedWrites returns a request for each write that a Region accepts in o, an outcome in two Regions.
func acceptedWrites(o *modelcheck.Outcome) (requests []string) {
	for i, v := range o.Views {
		fields := map[string]string{
			modelcheck.Update:    " PrimaryRegion=" + o.Views[1-i].Region,
			modelcheck.Replicate: " ReplicaRegion=" + south,
		}
		for _, operation := range v.Accepts {
			if slices.Contains(modelcheck.Operations(), operation) {
				requests = append(requests, "in "+v.Region+" "+operation+" KeyId=$key"+fields[operation])
			}
		}
	}
	return requests
}

// TestExportedInterruptionsOnNodes replays the outcomes of docs/race-tables.md and of other keys on real nodes, in
// virtual time.
func TestExportedInterruptionsOnNodes(t *testing.T) {
	sizetest.Slow(t)
	for _, q := range slices.Concat(interruptions(), interruptionsOfOtherKeys()) {
		for i, o := range q.outcomes(t).Outcomes {
			t.Run(fmt.Sprint(q, " ", i+1), func(t *testing.T) { checkPassesOnNodes(t, mustParse(t, o.Scenario)) })
		}
	}
}

// TestSweepFindsOnlyModeledStates starts each fault before its request, and at many times after it, in ordinary
// scenarios. The model must have each state in which the key then rests, and each state that the fault's end leads to.
func TestSweepFindsOnlyModeledStates(t *testing.T) {
	sizetest.Slow(t)
	for _, q := range slices.Concat(interruptions(), interruptionsInThreeRegions(), interruptionsOfOtherKeys()) {
		race := q.outcomes(t)
		modeled := map[string]bool{}
		for _, o := range race.Outcomes {
			for _, healed := range o.Healed {
				modeled[describeRest(o.Responses[0].Code, o.Keys, o.Views, healed)] = true
			}
		}

		// Each message takes a second, so every phase of the protocol lasts that long.
		schedules := []string{q.fault + "\nask " + q.request}
		for start := 0; start <= 7000; start += 500 {
			schedules = append(schedules, fmt.Sprintf("lag all 1s\nask %s\nwait %dms\n%s", q.request, start+100, q.fault))
		}
		seen := map[string]bool{}
		for _, schedule := range schedules {
			state := sweepOnce(t, q, schedule, race)
			seen[state] = true
			if !modeled[state] {
				t.Errorf("after\n%s\nthe model lacks\n%s\nand has\n%s",
					schedule, state, strings.Join(slices.Sorted(maps.Keys(modeled)), "\n"))
			}
		}
		t.Logf("%v: found %d of %d states", q, len(seen), len(modeled))
		if q.request == movePrimary && len(seen) < 3 {
			t.Errorf("%v: the sweep found only %d states, so it misses the phases of the move", q, len(seen))
		}
	}
}

// sweepOnce runs a schedule that asks for in's request and begins its fault, and describes where the key rests.
func sweepOnce(t *testing.T, in interruption, schedule string, race *scenario.Race) string {
	t.Helper()
	suffixes := map[string]string{}
	if strings.Contains(in.setup, "Origin=EXTERNAL") {
		suffixes["ListKeyRotations"] = " IncludeKeyMaterial=ALL_KEY_MATERIAL"
	}
	_, account, _ := strings.Cut(in.request, " as ")
	as := " as " + cmp.Or(account, "000000000000")
	var lines []string
	for _, region := range race.Regions {
		for _, operation := range []string{"DescribeKey", "GetKeyRotationStatus", "ListKeyRotations"} {
			lines = append(lines, "ask in "+region+" "+operation+" KeyId=$k"+suffixes[operation]+as+"\n")
		}
	}
	queries := strings.Join(lines, "")
	end := "heal"
	if stopped := race.Fault.Stopped; len(stopped) > 0 {
		end = "start " + strings.Join(stopped, " ")
	}
	rest := "wait 5s\nlag instant\nclock advance 1m\n"
	if len(race.Regions) > 2 {
		rest += "wait 3m\n" // for anti-entropy
	}
	s := mustParse(t, in.setup+schedule+"\n"+rest+queries+end+"\nwait until converged within 3m\n"+queries)

	var responses []*scenario.Response
	for _, step := range runWithResponses(t, s, simulated(t, s, 1)).Steps {
		if step.Answer != nil {
			responses = append(responses, step.Response)
		}
	}
	perRound := 3 * len(race.Regions)
	keys, views := readKeys(t, race, responses[1:1+perRound])
	healed, _ := readKeys(t, race, responses[1+perRound:])
	return describeRest(responses[0].Code, keys, views, healed)
}

// readKeys converts each Region's responses to DescribeKey, GetKeyRotationStatus and ListKeyRotations.
func readKeys(t *testing.T, race *scenario.Race, responses []*scenario.Response) ([]modelcheck.Key, []modelcheck.View) {
	t.Helper()
	regions := race.Regions
	keys, views := make([]modelcheck.Key, len(regions)), make([]modelcheck.View, len(regions))
	for i, region := range regions {
		own := responses[3*i : 3*i+3]
		switch own[0].Code {
		case kmsapi.NotFoundException:
			keys[i].State = modelcheck.Missing
			continue
		case modelcheck.Unavailable:
			keys[i].State = modelcheck.Silent
			continue
		}

		var out struct {
			KeyMetadata struct {
				KeyState                 string
				MultiRegionConfiguration struct {
					MultiRegionKeyType string
					PrimaryKey         struct{ Region string }
					ReplicaKeys        []struct{ Region string }
				}
			}
			OnDemandRotationStartDate *float64
			RotationPeriodInDays      int
			Rotations                 []struct{ RotationType, KeyMaterialState, ImportState string }
		}
		for _, response := range own {
			if err := json.Unmarshal(response.Output, &out); err != nil {
				t.Fatalf("%s responded with %v: %v", region, response, err)
			}
		}
		config := out.KeyMetadata.MultiRegionConfiguration
		keys[i] = modelcheck.Key{State: out.KeyMetadata.KeyState, Role: config.MultiRegionKeyType}
		for _, r := range out.Rotations {
			switch {
			case r.RotationType != "":
				keys[i].Rotations++
			case !strings.HasPrefix(r.KeyMaterialState, "PENDING"): // the first material
			case r.ImportState == "IMPORTED":
				keys[i].Detail = modelcheck.NextImported
			default:
				keys[i].Detail = modelcheck.NextMissing
			}
		}
		if strings.HasSuffix(race.Calls[0].Operation, "KeyRotation") {
			keys[i].Detail = strings.Replace(fmt.Sprintf("automatic %dd", out.RotationPeriodInDays), " 0d", " off", 1)
		}
		views[i] = modelcheck.View{Primary: config.PrimaryKey.Region, Rotating: out.OnDemandRotationStartDate != nil}
		for _, replica := range config.ReplicaKeys {
			views[i].Replicas = append(views[i].Replicas, replica.Region)
		}
	}
	return keys, views
}

func describeRest(code string, keys []modelcheck.Key, views []modelcheck.View, healed []modelcheck.Key) string {
	var text strings.Builder
	fmt.Fprintf(&text, "error %q", code)
	for i, v := range views {
		fmt.Fprintf(&text, "; %v, primary %q, replicas %v, rotating %t", keys[i], v.Primary, v.Replicas, v.Rotating)
	}
	return text.String() + "; then " + modelcheck.KeysText(healed)
}

// The manual's advice works for every key that stays Updating.
func TestAdviceForKeyThatStaysUpdating(t *testing.T) {
	const advice = `in REGION PutKeyPolicy KeyId=$key Policy={"Version":"2012-10-17","Statement":[
		{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},"Action":"kms:*","Resource":"*"},
		{"Effect":"Deny","Principal":"*","Action":["kms:Encrypt","kms:Decrypt"],"Resource":"*"}]}
in REGION Encrypt KeyId=$key Plaintext=text:hello
expect error AccessDeniedException
force-promote $key in REGION by force
check REGION $key is Enabled PRIMARY
in REGION DisableKey KeyId=$key`
	updating := 0
	for _, o := range (interruption{withReplica, movePrimary, partitionBoth}).outcomes(t).Outcomes {
		atRest, _, _ := strings.Cut(o.Scenario, "# The fault ends.")
		for _, key := range o.Keys {
			if key.State != "Updating" {
				continue
			}
			updating++
			report, out := runText(t, atRest+strings.ReplaceAll(advice, "REGION", key.Region))
			if report.Verdict != scenario.Passed {
				t.Errorf("in %s of %s:\n%s", key.Region, o.Text, out)
			}
		}
	}
	if updating == 0 {
		t.Error("no key stays Updating")
	}
}

// Real nodes usually abort the move too. But a new leader first finds out whether a backlog has delayed the handoff,
// and the target's consent can arrive meanwhile.
func TestReturningRegionDoesOverdueWorkFirst(t *testing.T) {
	s := mustParse(t, withReplica+partitionBoth+"\n"+movePrimary+`
stop us-east-1
heal
clock advance 1d
start us-east-1
check us-east-1 $k is Enabled PRIMARY
wait until converged
check us-east-1 $k is Enabled PRIMARY`)
	var out bytes.Buffer
	checkPassed(t, scenario.Run(t.Context(), s, simulated(t, s, 1), &out, scenario.Options{}), &out)
}
