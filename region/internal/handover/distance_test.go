package handover

import (
	"strings"
	"testing"
	"time"
)

func TestTooFar(t *testing.T) {
	for steps, want := range map[string]bool{
		"unready far wait far":                            true,
		"far wait far unready serves":                     true,
		"far wait far serves":                             false,
		"unready far wait":                                false,
		"unready far far":                                 false,
		"far wait near unready far":                       false,
		"far wait far near unready":                       false,
		"unready near far wait far":                       false,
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
