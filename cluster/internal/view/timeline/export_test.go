package timeline

import (
	"bytes"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestMermaidMarksFaultsAndOwnChoices(t *testing.T) {
	var b bytes.Buffer
	x := export(t, &b, "mermaid", []string{"a", "b"})
	x.AddFaults([]Fault{
		{ID: 1, Begin: Mark{Time: "1", Text: "partitioned"}, End: Mark{Time: "9", Text: "healed"}},
		{ID: 2, Regions: []string{"c"}, Begin: Mark{Time: "1", Text: "elsewhere"}},
	})
	for _, more := range []bool{true, false, false} { // two commands, of which the first has two events
		e := Entry{OwnChoice: "own choice"}
		e.Region, e.Time = "a", "5"
		e.Text, e.More = "event", more
		if err := x.Add(&e); err != nil {
			t.Fatal(err)
		}
	}
	if err := x.EndFaults(); err != nil {
		t.Fatal(err)
	}

	const want = `sequenceDiagram
    participant R1 as a
    participant R2 as b
    Note over R1,R2: partitioned
    Note over R1,R2: ! What follows a fault was not measured on AWS
    Note over R1: event
    Note over R1: ! own choice
    Note over R1: event
    Note over R1: event
    Note over R1: ! own choice
    Note over R1,R2: healed
`
	if diff := cmp.Diff(want, b.String()); diff != "" {
		t.Errorf("diagram (-want +got):\n%s", diff)
	}
}
