package scenario_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine"
)

// These tests cover what a scenario does to a cluster that others use too.

func TestKeyStoreScenariosKeepOtherKeys(t *testing.T) {
	for _, s := range library(t) {
		if !slices.Contains(s.Needs(), world.Proxies) {
			continue
		}
		t.Run(s.Name, func(t *testing.T) {
			w := simulated(t, s, 1)
			runOn(t, w, `in us-east-1 CreateKey
save $mine = KeyMetadata.KeyId
in us-east-1 CreateAlias AliasName=alias/mine TargetKeyId=$mine
in us-east-1 ScheduleKeyDeletion KeyId=$mine PendingWindowInDays=7`)
			var out bytes.Buffer
			checkPassed(t, scenario.Run(t.Context(), s, w, &out, scenario.Options{}), &out)
			runOn(t, w, "in us-east-1 DescribeKey KeyId=alias/mine\nexpect KeyMetadata.KeyState = PendingDeletion")
		})
	}
}

func TestKeyStoreScenariosDoNotUseUpQuota(t *testing.T) {
	sizetest.Slow(t)
	for _, s := range library(t) {
		if !slices.Contains(s.Needs(), world.Proxies) {
			continue
		}
		t.Run(s.Name, func(t *testing.T) {
			w := simulated(t, s, 1)
			for range keyengine.MaxCustomStores + 1 {
				var out bytes.Buffer
				checkPassed(t, scenario.Run(t.Context(), s, w, &out, scenario.Options{}), &out)
			}
			runOn(t, w, "in us-east-1 DescribeCustomKeyStores\nexpect CustomKeyStores.1 absent")
		})
	}
}

func builtIn(t *testing.T, name string) *scenario.Scenario {
	t.Helper()
	s, err := scenario.Find(name)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestLessonKeepsLagProfile(t *testing.T) {
	sizetest.Slow(t)
	s := builtIn(t, "one-replicate-key")
	rotation := builtIn(t, "rotation-while-a-replica-is-away")
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, scenario.DefaultRegions()...)
		w := live.Running(c.Cluster.Cluster, false)
		defer w.Close()
		runOn(t, w, "lag aws-like")
		readSlowly(t, s, w, 0)

		stored, err := c.Client().ReplicationSettings() // before Close, which a killed process never reaches
		if err != nil {
			t.Fatal(err)
		}
		if stored.Lag.Name != "aws-like" {
			t.Errorf("lag profile = %q, want aws-like", stored.Lag.Name)
		}
		if got := scenario.SkipReason(rotation, w); !strings.Contains(got, "meridian lag set instant") {
			t.Errorf("skip reason of %s = %q, want the command that removes the profile", rotation.Name, got)
		}
		runOn(t, w, "lag gcp-like")
		if got := scenario.SkipReason(rotation, w); got != "" {
			t.Errorf("a profile without slow rotations skips %s: %s", rotation.Name, got)
		}
	})
}

// TestSkippedOnlyIfLagBreaksIt checks that exactly those scenarios are skipped under aws-like that fail under it.
func TestSkippedOnlyIfLagBreaksIt(t *testing.T) {
	sizetest.Slow(t)
	for _, s := range library(t) {
		if checksLogs(s) {
			continue
		}
		t.Run(s.Name, func(t *testing.T) {
			w := simulated(t, s, 1)
			runOn(t, w, "lag aws-like")
			var out bytes.Buffer
			passed := scenario.Run(t.Context(), s, w, &out, scenario.Options{}).Verdict == scenario.Passed
			reason := scenario.SkipReason(s, awsLike{w})
			if passed != (reason == "") {
				t.Errorf("passed = %t, but the skip reason is %q:\n%s", passed, reason, &out)
			}
		})
	}
}

func TestCloseUndoesOnlyItsOwnSettings(t *testing.T) {
	const pause, resume = "sync pause us-east-1", "sync resume us-east-1"
	tests := []struct {
		name       string
		steps      []string // by the scenario and by the user in turn, starting from the profile aws-like
		wantLag    string
		wantPaused bool
	}{
		{"user does nothing", []string{"lag instant\nlag aliases 1s\n" + pause}, "aws-like", false},
		{"user sets a profile", []string{"lag instant", "lag slow-replicas"}, "slow-replicas", false},
		{"scenario replaces it", []string{"lag instant", "lag slow-replicas", "lag instant"}, "slow-replicas", false},
		{"user removes the scenario's lag", []string{"lag aliases 1s", "lag instant"}, "aws-like", false},
		{"user sets a profile during a pause", []string{pause, "lag slow-replicas"}, "slow-replicas", false},
		{"user pauses", []string{"lag instant", pause}, "aws-like", true},
		{"scenario ends the user's pause", []string{"lag instant", pause, resume}, "aws-like", true},
	}
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{"us-east-1"}, Nodes: 1}})
		user := live.Running(c.Cluster.Cluster, false)
		for _, test := range tests {
			runOn(t, user, "lag aws-like\n"+resume)
			w := live.Running(c.Cluster.Cluster, false)
			actors := []world.Backend{w, user}
			for i, step := range test.steps {
				runOn(t, actors[i%2], step)
			}
			if err := w.Close(); err != nil {
				t.Fatal(err)
			}

			got, err := c.Client().ReplicationSettings()
			if err != nil {
				t.Fatal(err)
			}
			if got.Lag.Name != test.wantLag {
				t.Errorf("%s: lag profile = %q, want %q", test.name, got.Lag.Name, test.wantLag)
			}
			if paused := len(got.Paused) > 0; paused != test.wantPaused {
				t.Errorf("%s: paused = %t, want %t", test.name, paused, test.wantPaused)
			}
		}
	})
}

func TestLagConflictComesFromTheFile(t *testing.T) {
	for header, want := range map[string]string{
		"":                       "",
		"not with slow rotation": "makes a rotation take minutes",
		"not with slow deletion": "delays the deletion",
	} {
		s, err := scenario.Parse("broker-wiped", "title t\n"+header+"\ncheck us-east-1 answers")
		if err != nil {
			t.Fatal(err)
		}
		got := scenario.SkipReason(s, awsLike{simulated(t, s, 1)})
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("header %q: skip reason = %q, want %q", header, got, want)
		}
	}

	for _, header := range []string{"not with", "not with slow", "not with slow grants", "not with slow rotation: why"} {
		_, err := scenario.Parse("test", "title t\n"+header+"\ncheck us-east-1 answers")
		if err == nil || !strings.Contains(err.Error(), "usage: not with slow rotation|deletion") {
			t.Errorf("header %q: error = %v, want the usage", header, err)
		}
	}
}
