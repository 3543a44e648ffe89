package scenario

import (
	"reflect"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

func actionOf(t *testing.T, line string) action {
	t.Helper()
	s, err := Parse("t.txt", "title t\nregions a b c\n"+line)
	if err != nil {
		t.Fatal(err)
	}
	return s.steps[0].action
}

func TestSpellingsOfSchedules(t *testing.T) {
	for line, same := range map[string]string{
		"cut a b":             "partition a b",
		"one-way a b":         "partition a -> b",
		"one-way a -> b":      "partition a -> b",
		"delay a b by 2s":     "delay a b 2s",
		"delay a -> b by 2s":  "delay a -> b 2s",
		"drop a b p 0.3":      "drop a b 0.3",
		"duplicate a b p 0.3": "duplicate a b 0.3",
		"wipe-broker":         "wipe broker",
		"clock ahead 3d":      "clock advance 3d",
		"lag by 2s":           "lag all 2s",
	} {
		if got, want := actionOf(t, line), actionOf(t, same); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", line, got, want)
		}
	}
}

func TestIsolateCutsEveryLink(t *testing.T) {
	for target, regions := range map[string][]string{"b": {"a", "c"}, "b/leader": {"a", "c", "b"}} {
		want := &isolateAction{target: target}
		for _, region := range regions {
			want.faults = append(want.faults, world.Fault{Kind: world.Partition, From: target, To: region})
		}
		if got := actionOf(t, "isolate "+target); !reflect.DeepEqual(got, want) {
			t.Errorf("isolate %s parses as %+v, want %+v", target, got, want)
		}
	}
}
