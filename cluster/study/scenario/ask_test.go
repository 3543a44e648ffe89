package scenario_test

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

const (
	replicating = withCiphertext + "in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=eu-west-1\n"
	replicated  = replicating + "wait until converged\n"
	movePrimary = "in us-east-1 UpdatePrimaryRegion KeyId=$k PrimaryRegion=eu-west-1"
	createAlias = "in us-east-1 CreateAlias AliasName=alias/a-$k TargetKeyId=$k\n"
)

func mustParse(t *testing.T, text string) *scenario.Scenario {
	t.Helper()
	s, err := scenario.Parse("test", text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func finalStep(report scenario.Report) scenario.Step { return report.Steps[len(report.Steps)-1] }

func TestAnswers(t *testing.T) {
	for steps, want := range map[string]string{
		"ask in eu-west-1 DescribeKey KeyId=$k":                                         "$k is Enabled REPLICA; primary: us-east-1; replicas: eu-west-1\n",
		"ask in eu-west-1 RotateKeyOnDemand KeyId=$k":                                   "error UnsupportedOperationException: arn:aws:kms:eu-west-1:000000000000:key/$k ",
		"in eu-west-1 RotateKeyOnDemand KeyId=$k\nexpect error":                         "error UnsupportedOperationException: ",
		"in eu-west-1 RotateKeyOnDemand KeyId=$k\nexpect error saying replica":          "error UnsupportedOperationException: ",
		"ask import $k in eu-west-1 material m":                                         "error UnsupportedOperationException: ",
		"ask in eu-west-1 Decrypt CiphertextBlob=$c":                                    "the plaintext equals the original",
		"ask in eu-west-1 Encrypt KeyId=$k Plaintext=hello":                             "write Plaintext=text:hello",
		"lose the next answer\nask in eu-west-1 DisableKey KeyId=$k":                    "cannot tell",
		"in eu-west-1 ListResourceTags KeyId=$k\nask again":                             "Tags: none",
		"ask $c decrypts in eu-west-1":                                                  "yes: $c decrypts in eu-west-1",
		"ask $c decrypts in ap-southeast-2":                                             "no: $c in ap-southeast-2: error ",
		"ask eu-west-1 $k is PRIMARY":                                                   "no: $k in eu-west-1 is Enabled REPLICA",
		"kill eu-west-1/1\nask in eu-west-1/1 ListKeys":                                 "no response from eu-west-1/1",
		"kill eu-west-1/1\nask eu-west-1/1 answers":                                     "no response from eu-west-1/1",
		"ask in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=ap-southeast-2":           "the new replica of $k is Creating",
		"in us-east-1 DescribeKey KeyId=$k\nsave $a = Arn\nask eu-west-1 $a is REPLICA": "that ARN names the key in us-east-1",
		"ask eu-west-1 $k is REPLICA":                                                   "yes: ",
		"ask eu-west-1 $k Description = a":                                              `no: Description of $k in eu-west-1 is ""`,
		"ask eu-west-1 $k is missing and invariants hold":                               "  yes: the invariants hold",
		createAlias + "ask us-east-1 alias/a-$k is Enabled PRIMARY":                     "yes: ",
		createAlias + "ask us-east-1 alias/a-$k rotations 0":                            "yes: ",
		createAlias + "ask eu-west-1 alias/a-$k is missing":                             "yes: ",
		createAlias + "ask eu-west-1 alias/a-$k rotations 0":                            "no: error NotFoundException",
		`ask in us-east-1 DescribeKey KeyId="a\n\u001b"`:                                `a\n\u001b`,
	} {
		report, out := runSimulated(t, replicated+steps)
		checkPassed(t, report, out)
		answer := finalStep(report).Answer
		if answer == nil || !strings.Contains(answer.Text, want) || !strings.Contains(out.String(), want) {
			t.Errorf("want %q in the report and the transcript, got:\n%s", want, out)
			continue
		}
		if answer.Pending {
			t.Errorf("replication is pending after convergence:\n%s", out)
		}
		if holds := answer.Holds != nil && *answer.Holds; holds != strings.HasPrefix(want, "yes") {
			t.Errorf("Holds = %t:\n%s", holds, out)
		}
		if (answer.Code != "") != strings.HasPrefix(answer.Text, "error") {
			t.Errorf("Code = %q:\n%s", answer.Code, out)
		}
	}
}

// corruptingBackend decrypts every ciphertext to the same wrong plaintext.
type corruptingBackend struct{ world.Backend }

func (b corruptingBackend) Call(ctx context.Context, c world.Call) (world.Response, error) {
	if c.Operation == "Decrypt" {
		return world.Response{Output: []byte(`{"Plaintext":"d3Jvbmc="}`)}, nil
	}
	return b.Backend.Call(ctx, c)
}

func TestAskStillFails(t *testing.T) {
	for _, steps := range []string{
		"ask in us-east-1 Decrypt CiphertextBlob=$c",
		"ask $c decrypts in us-east-1",
		"ask $c fails in us-east-1",
		"ask us-east-1 silent and invariants hold",
		"ask in us-east-1 DescribeKey KeyId=$k\nexpect KeyState = Disabled",
		"ask in us-east-1 DescribeKey KeyId=$k\nexpect error",
		"ask in eu-west-1 DescribeKey KeyId=$k\nexpect error saying other",
		"ask in eu-west-1 DescribeKey KeyId=$k\nexpect KeyState != Disabled",
		"ask in eu-west-1 DescribeKey KeyId=$k\nsave $arn = Arn",
	} {
		s := mustParse(t, withCiphertext+steps)
		var out bytes.Buffer
		report := scenario.Run(t.Context(), s, corruptingBackend{simulated(t, s, 1)}, &out, scenario.Options{})
		if report.Verdict != scenario.Failed || finalStep(report).Line != 6 {
			t.Errorf("%q did not fail at its first line:\n%s", steps, &out)
		}
		if hint := finalStep(report).Hint; hint != "" {
			t.Errorf("%q already asks, but got the hint %q", steps, hint)
		}
	}
}

func TestAnswerNamesPendingReplication(t *testing.T) {
	const (
		update = "$k: an update from us-east-1 has not reached eu-west-1"
		status = "$k: the replica's status from eu-west-1 has not reached us-east-1"
	)
	for text, want := range map[string]string{
		replicating + "ask in eu-west-1 DescribeKey KeyId=$k":                                      update,
		replicating + "ask in eu-west-1 Decrypt CiphertextBlob=$c":                                 update,
		replicating + "ask losing us-east-1 costs nothing of $k":                                   update,
		replicating + "ask in eu-west-1 ListKeys":                                                  update,
		replicating + "ask import $k in eu-west-1 material m":                                      update,
		replicating + "ask eu-west-1 $k Enabled = true":                                            update,
		replicating + "kill us-east-1\nask $c decrypts in eu-west-1":                               update,
		replicating + "ask us-east-1 $k is Enabled":                                                "",
		replicating + "ask ap-southeast-2 $k is missing":                                           "",
		replicating + "kill eu-west-1\nask in eu-west-1 DescribeKey KeyId=$k":                      "",
		replicated + "in us-east-1 RotateKeyOnDemand KeyId=$k\nask us-east-1 $k rotations 1":       "an unfinished rotation from us-east-1",
		replicated + createAlias + movePrimary + "\nask us-east-1 alias/a-$k is Enabled":           update,
		replicated + createAlias + movePrimary + "\nask in us-east-1 DescribeKey KeyId=alias/a-$k": update,
		replicated + "in eu-west-1 DisableKey KeyId=$k\nask us-east-1 $k is Enabled":               status,
		replicating + "wait until eu-west-1 $k is Enabled\nisolate eu-west-1\nask " + movePrimary:  status,
	} {
		report, out := runSimulated(t, text)
		answer := finalStep(report).Answer
		if answer.Pending != (want != "") || !strings.Contains(answer.Text, want) {
			t.Errorf("want %q, got:\n%s", want, out)
		}
	}
}

// The advice of an answer works: after `wait until converged`, nothing is pending.
func TestNothingIsPendingAfterConvergence(t *testing.T) {
	sizetest.Slow(t)
	checked := 0
	for _, s := range library(t) {
		s = mustParse(t, s.Text+"\nwait until converged within 5s")
		stage, report := scenario.RunTo(t.Context(), s, simulated(t, s, 1), s.Steps())
		if report.Verdict != scenario.Passed { // it ends with a fault, or needs real nodes
			continue
		}
		checked++
		if pending := stage.Pending(t.Context()); len(pending) > 0 {
			t.Errorf("%s: %q", s.Title, pending)
		}
	}
	if checked < 40 {
		t.Errorf("only %d scenarios converged", checked)
	}
}

func TestAskOnRealNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{}, "--regions", strings.Join(scenario.DefaultRegions(), ","))
		backend := live.Running(c.Cluster.Cluster, true)
		if reason := scenario.SkipReason(mustParse(t, withKey+"in us-east-1 ListKeys as "+appRole), backend); reason == "" {
			t.Error("a scenario with a role would run as the root user")
		}
		reason := scenario.SkipReason(mustParse(t, withKey+"pause us-east-1"), backend)
		if !strings.Contains(reason, "--world cluster") {
			t.Errorf("a pause is skipped because of %q, want the flag that runs it", reason)
		}

		s := mustParse(t, withKey+`isolate eu-west-1
in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=eu-west-1
ask eu-west-1 $k is Enabled
isolate us-east-1/leader
check us-east-1 has uncommitted DisableKey`)
		var out bytes.Buffer
		report := runAndClose(t, s, backend, &out)
		if !strings.Contains(out.String(), "has not reached eu-west-1") {
			t.Errorf("the answer omits the pending replica:\n%s", &out)
		}
		if hint := finalStep(report).Hint; !strings.Contains(hint, "an-entry-is-overwritten") {
			t.Errorf("the hint %q does not name the lesson", hint)
		}
	})
}

func TestHintsAreNotInTranscript(t *testing.T) {
	for steps, want := range map[string]string{
		"in eu-west-1 DescribeKey KeyId=$k":                                     "write `ask` before the request; to require it, add `expect error NotFoundException`",
		"wait until eu-west-1 $k rotations 1":                                   "`within 1h`",
		"kill eu-west-1\nin eu-west-1 ListKeys":                                 "`expect unavailable`",
		"check eu-west-1 $k is Enabled":                                         "`wait until converged`",
		"wait until eu-west-1 $k is Enabled\nisolate eu-west-1\n" + movePrimary: "`wait until converged`",
		"in us-east-1 DescribeKey KeyId=$k as " + appRole:                       "the key's policy or a grant",
		"in us-east-1 CreateKey as " + appRole:                                  "omit `as`",
	} {
		s := mustParse(t, "nodes 3\n"+replicating+steps)
		var out, notes bytes.Buffer
		scenario.Run(t.Context(), s, simulated(t, s, 1), &out, scenario.Options{Notes: &notes})
		if !strings.Contains(notes.String(), want) || strings.Contains(out.String(), want) {
			t.Errorf("want %q only in the notes, got:\n%s\nnotes:\n%s", want, &out, &notes)
		}
	}
}

func TestLossAnswerNamesReimport(t *testing.T) {
	const (
		imported = "title t\nin us-east-1 CreateKey MultiRegion=true Origin=EXTERNAL\nsave $k = KeyId\n" +
			"import $k in us-east-1 material first\n"
		replica   = "in us-east-1 ReplicateKey KeyId=$k ReplicaRegion=eu-west-1\nwait until converged\n"
		inReplica = "import $k in eu-west-1 material first\nwait until converged\n"
		second    = "import $k in us-east-1 material second ImportType=NEW_KEY_MATERIAL\nwait until converged\n"
		isFree    = "ask losing us-east-1 costs nothing of $k"
	)
	for steps, want := range map[string]bool{
		imported + replica + isFree:                                     true,
		imported + replica + inReplica + isFree:                         false,
		imported + replica + inReplica + second + isFree:                true,
		imported + replica + "ask losing eu-west-1 costs nothing of $k": false,
		imported + "ask losing us-east-1 costs key of $k":               false,
		replicated + "isolate eu-west-1\nin us-east-1 RotateKeyOnDemand KeyId=$k\n" +
			"ask losing us-east-1 costs material versions of $k": false,
	} {
		report, out := runSimulated(t, steps)
		answer := finalStep(report).Answer
		if !*answer.Holds {
			t.Errorf("the answer is no:\n%s", out)
		}
		if got := strings.Contains(answer.Text, "imported again"); got != want {
			t.Errorf("the answer advises an import: %t, want %t\n%s", got, want, out)
		}
	}
}

func TestAnswersAfterFaultAreMarkedOnce(t *testing.T) {
	const (
		ask  = "\nask $c decrypts in eu-west-1\n"
		mark = "not measured on AWS"
	)
	for step, isFault := range map[string]bool{
		"partition us-east-1 eu-west-1\nheal": true,
		"isolate eu-west-1":                   true,
		"stop us-east-1":                      true,
		"restart us-east-1":                   true,
		"sync pause":                          true,
		"lag all 1h":                          true,
		"wipe broker":                         true,
		"lag aws-like":                        false,
		"clock advance 1d":                    false,
		"heal\nstart us-east-1":               false,
	} {
		report, out := runSimulated(t, replicated+ask+step+ask+ask)
		checkPassed(t, report, out)
		var provenances []string
		for _, s := range report.Steps {
			if s.Answer != nil {
				provenances = append(provenances, s.Answer.Provenance)
			}
		}
		want, wantMarks := []string{"", "", ""}, 0
		if isFault {
			want, wantMarks = []string{"", mark, mark}, 1
		}
		if !slices.Equal(provenances, want) {
			t.Errorf("%q: provenances = %q, want %q", step, provenances, want)
		}
		if n := strings.Count(out.String(), mark); n != wantMarks {
			t.Errorf("%q: the transcript has %d marks, want %d:\n%s", step, n, wantMarks, out)
		}
	}
}

func TestPendingReplicationIsNotRepeatedDuringOwnFault(t *testing.T) {
	const ask = "\nask in eu-west-1 DescribeKey KeyId=$k\n"
	for steps, want := range map[string]int{
		rotate + ask + ask:                                                                  2,
		partitionBoth + "\n" + rotate + ask + ask:                                           1,
		rotate + "\nstop us-east-1" + ask + ask:                                             1,
		partitionBoth + "\n" + rotate + ask + "heal" + ask + ask:                            3,
		"sync pause\n" + rotate + ask + "heal" + ask:                                        1,
		"sync pause\n" + rotate + ask + "sync resume" + ask:                                 2,
		"isolate eu-west-1 --for 1s\nwait 9s\n" + rotate + ask + ask:                        2,
		"kill us-east-1/3\n" + rotate + ask + "wait until converged\n" + rotate + ask + ask: 2,
	} {
		report, out := runSimulated(t, "nodes 3\n"+replicated+steps)
		checkPassed(t, report, out)
		if n := strings.Count(out.String(), "pending replication"); n != want {
			t.Errorf("pending replication is named %d times, want %d:\n%s", n, want, out)
		}
		if !finalStep(report).Answer.Pending {
			t.Errorf("the last answer is not pending:\n%s", out)
		}
	}
}
