package scenario_test

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

const addRegion = "write `regions us-east-1 eu-west-1 ap-southeast-2 us-west-2` before the first step"

func TestFailedRequestSaysWhatToWrite(t *testing.T) {
	for request, want := range map[string]string{
		"Encrypt KeyId=$k Plaintext=hello":                     "write Plaintext=text:hello",
		"Encrypt KeyId=$k Plaintext=1234":                      "write Plaintext=text:1234",
		`Encrypt KeyId=$k Plaintext="a b"`:                     `write Plaintext=text:"a b"`,
		"Encrypt KeyId=$k Plaintext=$k":                        "use a variable that was saved from a blob",
		"Encrypt KeyId=$k Plaintext=https://a":                 "write Plaintext=text:https://a",
		"Verify KeyId=$k Message=text:a Signature=wrong":       "write Signature=text:wrong",
		`UntagResource KeyId=$k TagKeys="a"`:                   "TagKeys takes [VALUE,…]",
		"CreateKey MultiRegion=yes":                            "MultiRegion has the wrong type",
		"ReplicateKey KeyId=$k ReplicaRegion=us-west-2":        addRegion,
		"UpdatePrimaryRegion KeyId=$k PrimaryRegion=us-west-2": addRegion,
	} {
		if _, out := runText(t, withKey+"in us-east-1 "+request); !strings.Contains(out, want) {
			t.Errorf("want %q, got:\n%s", want, out)
		}
	}
}

// A pause between the fault and the request stands in for a busy machine.
func TestLessonThatMissesItsLeaderReportsWhy(t *testing.T) {
	sizetest.Slow(t)
	const request = "in us-east-1/leader ReplicateKey KeyId=$orders ReplicaRegion=eu-west-1\nexpect unavailable"
	for _, name := range []string{"an-entry-is-overwritten", "an-entry-outlives-its-leader"} {
		lesson, err := scenario.Find(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, late := range []string{"wait 15s\n" + request, "wait 5s"} {
			synctest.Test(t, func(t *testing.T) {
				s := mustParse(t, strings.Replace(lesson.Text, request, late, 1))
				c := newCluster(t, s.Nodes, s.Regions...)
				var out bytes.Buffer
				hint := finalStep(runAndClose(t, s, live.Running(c.Cluster.Cluster, true), &out)).Hint
				if !strings.Contains(hint, "a busy machine") || strings.Contains(hint, "scenario show") {
					t.Errorf("the hint is %q, want one about the missed half second:\n%s", hint, &out)
				}
			})
		}
	}
}

func TestInvalidBytesCanBeExpected(t *testing.T) {
	const steps = "in us-east-1 Encrypt KeyId=$k Plaintext=hello\nexpect error SerializationException"
	report, out := runSimulated(t, withKey+steps)
	checkPassed(t, report, out)
}

func TestMissingRegionSaysWhatToWrite(t *testing.T) {
	for _, step := range []string{"in us-west-2 ListKeys", "kill us-west-2/1", "fence us-west-2"} {
		if _, err := scenario.Parse("test", withKey+step); err == nil || !strings.Contains(err.Error(), addRegion) {
			t.Errorf("%s: got %v, want %q", step, err, addRegion)
		}
	}

	small := simulated(t, &scenario.Scenario{Regions: []string{"us-east-1"}}, 1)
	own, err := scenario.Parse("test", withKey)
	if err != nil {
		t.Fatal(err)
	}
	if reason := scenario.SkipReason(own, small); !strings.Contains(reason, "write `regions us-east-1`") {
		t.Errorf("%q does not suggest the cluster's Regions", reason)
	}
	if reason := scenario.SkipReason(library(t)[0], small); strings.Contains(reason, "write") {
		t.Errorf("%q suggests editing a built-in scenario", reason)
	}
}
