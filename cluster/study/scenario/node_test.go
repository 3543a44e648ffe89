package scenario_test

import (
	"bytes"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

func TestStepsReportTheirRoles(t *testing.T) {
	s, err := scenario.Parse("test", threeNodes+`save $f = us-east-1/follower
repeat 1
  isolate us-east-1/leader
end
ask $f is leader
in us-east-1/leader ListKeys
heal us-east-1/leader us-east-1
kill us-east-1/majority
kill us-east-1/follower`)
	if err != nil {
		t.Fatal(err)
	}
	var out, notes bytes.Buffer
	report := scenario.Run(t.Context(), s, simulated(t, s, 1), &out, scenario.Options{Notes: &notes})

	var got []map[string][]string
	for _, step := range report.Steps {
		got = append(got, step.Roles)
	}
	want := []map[string][]string{
		{"us-east-1/follower": {"us-east-1/2"}},
		{"us-east-1/leader": {"us-east-1/1"}},
		nil, // repeat
		nil, // ask
		{"us-east-1/leader": {"us-east-1/2"}},
		{"us-east-1/leader": {"us-east-1/1", "us-east-1/2"}},
		{"us-east-1/majority": {"us-east-1/2", "us-east-1/1"}},
		nil, // no leader
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("roles (-want +got):\n%s", diff)
	}
	for _, note := range []string{"us-east-1/majority was us-east-1/2 and us-east-1/1\n", "a role needs a leader"} {
		if !strings.Contains(notes.String(), note) {
			t.Errorf("the notes lack %q:\n%s", note, &notes)
		}
		if strings.Contains(out.String(), note) {
			t.Errorf("the transcript has the note %q", note)
		}
	}
	if want := "yes: the leader is us-east-1/2\n"; !strings.Contains(out.String(), want) {
		t.Errorf("the transcript lacks %q:\n%s", want, &out)
	}
}

func TestAskPrintsTheTermOfRealNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, "us-east-1")
		want := regexp.MustCompile("no: the leader is " + c.Leader("us-east-1") + `, in term \d+\n`)
		if _, out := runOnCluster(t, c, "ask us-east-1/follower is leader"); !want.MatchString(out) {
			t.Errorf("the transcript does not match %q:\n%s", want, out)
		}
	})
}

func TestHintsAboutNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		report, out := runOnCluster(t, newCluster(t, 3, "us-east-1"), `start us-east-1/leader
ask in us-east-1 CreateKey
partition us-east-1 us-east-1
ask in us-east-1 CreateKey
ask in us-east-1/1 CreateKey`)
		if report.Verdict != scenario.Passed {
			t.Fatal(out)
		}
		for i, want := range []string{"already running", "", "", "bypasses the gateway", ""} {
			step := report.Steps[i]
			if !strings.Contains(step.Hint, want) || (want == "" && step.Hint != "") {
				t.Errorf("%s: got the hint %q, want %q", step.Text, step.Hint, want)
			}
		}
	})
}

func TestSaveFailsWithoutALeader(t *testing.T) {
	report, out := runSimulated(t, threeNodes+"kill us-east-1/majority\nsave $f = us-east-1/follower")
	if report.Verdict != scenario.Failed {
		t.Errorf("verdict = %s, want failed:\n%s", report.Verdict, out)
	}
}

func TestBackendThatReportsNoLeaderIsBroken(t *testing.T) {
	s, err := scenario.Parse("test", threeNodes+"check us-east-1/2 is not leader")
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	minimal := struct{ world.Backend }{simulated(t, s, 1)}
	if report := scenario.Run(t.Context(), s, minimal, &out, scenario.Options{}); report.Verdict != scenario.BackendFailed {
		t.Errorf("verdict = %s, want broken:\n%s", report.Verdict, &out)
	}
}

func TestInvalidNodes(t *testing.T) {
	const key, node = "in us-east-1 CreateKey\nsave $x = KeyId\n", "save $x = us-east-1/leader\n"
	for steps, want := range map[string]string{
		"nodes 1\nkill us-east-1/follower": "write `nodes 3`",
		"kill follower":                    "write us-east-1/follower",
		"kill $x":                          "unknown variable",
		"kill us-east-1/follower us-east-1/follower":         "the same node",
		"start us-east-1/follower":                           "write us-east-1 for all",
		"isolate us-east-1/majority":                         "several nodes",
		"partition us-east-1/1,us-east-1/4 us-east-1":        "node \"4\" is invalid",
		"heal us-east-1/1,us-east-1/2,us-east-1/3 us-east-1": "no rest",
		"partition us-east-1/1,$x us-east-1":                 "unknown variable",
		"heal us-east-1/1,us-east-1/2":                       "usage: heal",
		"in us-east-1/majority ListKeys":                     "several nodes",
		"flap us-east-1/follower us-east-1 3":                "save $node",
		"save $x = us-east-1/majority\nkill $x":              "several nodes",
		"save $x = us-east-1":                                "is a Region",
		"save $x = leader\nkill $x":                          "write us-east-1/leader",
		"check us-east-1 is leader":                          "is a Region",
		"wait until us-east-1 has a leader":                  "us-east-1/leader is leader",
		"ask us-east-1/leader":                               "us-east-1/leader is leader",
		node + "check $x is follower":                        "is not leader",
		node + "save $x = eu-west-1/leader":                  "choose another name",
		node + "expect $x is leader":                         "write `check $x is leader`",
		node + "check us-east-1/leader != $x":                "is not leader",
		"ask who is leader":                                  "us-east-1/leader is leader",
		"save $x=us-east-1/leader":                           "usage: save $name = REGION",
		node + key:                                           "choose another name",
		key + node:                                           "choose another name",
		key + "kill $x":                                      "holds no node",
	} {
		_, err := scenario.Parse("test", "title t\nnodes 3\n"+steps)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Count(err.Error(), ": line ") != 1 {
			t.Errorf("%q: got %v, want one error with %q", steps, err, want)
		}
	}
}

func TestScriptKeepsSavedNodes(t *testing.T) {
	s, err := scenario.Parse("test", threeNodes+`save $old = us-east-1/leader
save $unused = us-east-1/follower
isolate $old
in $old ListKeys
stop $old
restart us-east-1/follower`)
	if err != nil {
		t.Fatal(err)
	}
	want := []string{
		`until old=$(meridian status -o json | jq -er '.regions[] | select(.region == "us-east-1" and .leader != "") | .leader'); do sleep 1; done`,
		`meridian partition $old us-east-1`,
		`aws kms list-keys --region us-east-1`,
		`meridian stop $old`,
		`meridian restart us-east-1/follower`,
	}
	if diff := cmp.Diff(want, s.Script()[2:]); diff != "" {
		t.Errorf("script (-want +got):\n%s", diff)
	}
}

// TestStaleReadsWithoutALeader checks the reads that depend on how soon real nodes notice the loss of their leader, and
// on whether one-way partitions leave them a leader that sim does not elect.
func TestStaleReadsWithoutALeader(t *testing.T) {
	const (
		start       = "nodes 3\n" + withCiphertext + "save $l = us-east-1/leader\nsave $f = us-east-1/follower\n"
		oneDialer   = start + "partition us-east-1/1 -> us-east-1\npartition us-east-1/2 -> us-east-1\nwait 3s\n"
		timeout     = "in us-east-1 ListKeys with strong\nexpect unavailable\n"
		newLeader   = "save $n = us-east-1/leader\nwait 4500ms\n"
		decrypt     = " Decrypt CiphertextBlob=$c with eventual\n"
		list        = "in us-east-1 ListKeys with eventual\n"
		unavailable = "expect unavailable\n"
	)
	for name, steps := range map[string]string{
		"follower after a second": start + "kill us-east-1/majority\nwait 1s\n" + list,
		"leader after a second":   start + "kill us-east-1/2\nkill us-east-1/3\nwait 1s\n" + list + unavailable,

		"gateway":                 oneDialer + list,
		"gateway after a timeout": oneDialer + timeout + "in us-east-1" + decrypt,
		"dialer after a timeout":  oneDialer + timeout + "in us-east-1/3" + decrypt,
		"another after a timeout": oneDialer + timeout + "in us-east-1/2" + decrypt + unavailable,
		"no dialer":               oneDialer + "partition us-east-1/3 -> us-east-1\n" + list + unavailable,

		"dialer with an old log":      start + "partition us-east-1 -> $f\nin $l CreateKey\nkill $l\nwait 3s\n" + list + unavailable,
		"stopped leader":              start + "partition us-east-1 -> $f\nstop $l\nwait 3s\n" + list + unavailable,
		"heir of a stopped leader":    start + "partition $f -> us-east-1\nstop $l\nwait 3s\n" + list,
		"leader that stopped earlier": start + "stop $l\nsave $g = us-east-1/follower\npartition us-east-1 -> $g\nwait 3s\n" + list,
		"stopped leader in office": start + "partition us-east-1 -> $f\npartition us-east-1 -> $l\nstop $l\nwait 3s\n" +
			list + unavailable,
		"deposed leader": start + "partition us-east-1 -> $l\npartition $l -> us-east-1 --for 2s\nwait 3s\n" +
			"in us-east-1 CreateKey\nkill us-east-1/leader\nwait 3s\n" + list + unavailable,
		"leader without a successor": start + "partition us-east-1 -> $l\nin us-east-1 CreateKey\n" +
			"kill us-east-1/leader\nwait 3s\n" + list,

		"leader that became a follower": start + "partition us-east-1 -> $l\nheal\npartition us-east-1 -> $l\n" +
			"in us-east-1 CreateKey\nkill us-east-1/leader\nwait 3s\n" + list + unavailable,
		"dialer that caught up after a handover": start + "partition us-east-1 -> us-east-1/3\nstop $l\nheal\nstart $l\n" +
			"partition us-east-1/1 -> us-east-1\npartition us-east-1/2 -> us-east-1\nwait 3s\n" + list,
		"read that outlasts its partition": start + "isolate $f --for 6s\nwait 2s\nin $f ListKeys with strong\n" +
			unavailable + "in $f ListKeys with bounded=3000\n",

		"former leader that dials": start + "partition us-east-1 -> $l\n" + newLeader + "in $l" + decrypt,
		"isolated former leader":   start + "isolate $l\n" + newLeader + "in $l" + decrypt + unavailable,
		"follower that dials": start + "partition $l -> $f\nin $l CreateKey\nwait 4500ms\n" +
			"in $f" + decrypt + unavailable,
	} {
		t.Run(name, func(t *testing.T) {
			s := mustParse(t, steps)
			runWithResponses(t, s, simulated(t, s, 1))
		})
	}
}
