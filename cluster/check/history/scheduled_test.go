package history

import (
	"reflect"
	"strings"
	"testing"
)

func TestReadScheduledFaults(t *testing.T) {
	for line, want := range map[string]*ScheduledFault{
		`{"mark":"begun: kill us-east-1/majority for 2s (us-east-1/2, us-east-1/1)"}`: {
			Text: "kill us-east-1/majority for 2s", Kind: "kill",
			Targets: []string{"us-east-1/majority"}, Nodes: []string{"us-east-1/2", "us-east-1/1"},
		},
		`{"mark":"ended: lag by 1s for 2s"}`:                                   {Text: "lag by 1s for 2s", Kind: "lag", Ended: true},
		`{"mark":"begun: other words","scheduled":{"text":"t","kind":"skew"}}`: {Text: "t", Kind: "skew"},
		`{"mark":"begun: partition a <-> b","kind":"partition","id":1}`:        nil,
		`{"mark":"ended: partition a <-> b","ends":1}`:                         nil,
		`{"mark":"note: kill"}`:                                                nil,
	} {
		h, err := Read(strings.NewReader(`{"history":1}` + "\n" + line))
		if err != nil {
			t.Fatal(err)
		}
		if got := h.Marks[0].Scheduled; !reflect.DeepEqual(got, want) {
			t.Errorf("%s: scheduled fault = %#v, want %#v", line, got, want)
		}
	}
}
