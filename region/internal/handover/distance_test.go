package handover

import (
	"strings"
	"testing"
	"time"
)

func TestTooFar(t *testing.T) {
	for steps, want := range map[string]bool{
		"unready far wait far":                            false,
		"far unready wait far":                            true,
		"far wait far unready serves":                     true,
		"far wait far serves":                             false,
		"far unready wait":                                false,
		"far unready far":                                 false,
		"far wait near far unready":                       false,
		"far wait far near unready":                       false,
		"far unready near far wait far":                   false,
		"far wait far hidden hidden hidden":               true,
		"far wait far hidden hidden serves hidden hidden": false,
	} {
		var d Distance
		now := time.Unix(1, 0)
		for step := range strings.FieldsSeq(steps) {
			switch step {
			case "wait":
				now = now.Add(minDistantTime)
			case "near", "far":
				d.Measure(now, step == "near")
			default:
				d.Check(step != "unready", step != "hidden")
			}
		}
		if got := d.TooFar(); got != want {
			t.Errorf("after %q, TooFar() = %t, want %t", steps, got, want)
		}
	}
}

func TestNear(t *testing.T) {
	var d Distance
	start := time.Unix(1, 0)
	d.Measure(start, true)
	if !d.Near(start) {
		t.Error("a node that was never far is not near")
	}
	d.Measure(start, false)
	if d.Near(start.Add(time.Hour)) {
		t.Error("the node is near although its last measurement was slow")
	}
	d.Measure(start.Add(time.Second), true)
	if d.Near(start.Add(minNearTime - 1)) {
		t.Error("the node is near soon after a slow measurement")
	}
	if !d.Near(start.Add(minNearTime)) {
		t.Error("the node is not near long after its slow measurement")
	}
}
