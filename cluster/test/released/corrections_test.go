package released

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// A correction is a deliberate change to a response that an earlier release got wrong. The recorded
// responses are never edited; a correction turns one into the response that is expected today.
type correction struct {
	reason string
	apply  func(q *exchange) // leaves other exchanges unchanged
}

var corrections = []correction{
	{
		reason: "ListKeyRotations returns an empty list for keys that do not rotate, as at AWS",
		apply: func(e *exchange) {
			if e.Operation == "ListKeyRotations" && e.Error == "UnsupportedOperationException" {
				e.Error = ""
				e.Output = object{"Rotations": []any{}}
			}
		},
	},
}

// A correction that changes no recorded response is a mistake.
func TestEveryCorrectionApplies(t *testing.T) {
	files, err := filepath.Glob("testdata/*/answers.jsonl")
	kmstest.OK(t, err)
	for _, c := range corrections {
		applies := false
		for _, file := range files {
			for _, q := range read[exchange](t, file) {
				before := fmt.Sprint(q)
				c.apply(&q)
				applies = applies || fmt.Sprint(q) != before
			}
		}
		if !applies {
			t.Errorf("correction %q changes no recorded response", c.reason)
		}
	}
}
