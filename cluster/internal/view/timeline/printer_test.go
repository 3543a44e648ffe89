package timeline

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/region/adminapi"
)

func atSecond(n int) string { return fmt.Sprintf("2030-01-02T00:00:%02d.000Z", n) }

func headingAt(region string, second int, text string) *Entry {
	return &Entry{Event: adminapi.Event{Region: region, Seq: uint64(second), Time: atSecond(second)}, Text: text}
}

// faultDuring returns a fault that is still active if end is 0.
func faultDuring(name string, begin, end int, regions ...string) Fault {
	f := Fault{ID: uint64(begin), Regions: regions, Begin: Mark{Time: atSecond(begin), Text: name + " begins"}}
	if end > 0 {
		f.End = Mark{Time: atSecond(end), Text: name + " ends"}
	}
	return f
}

func TestPrinter(t *testing.T) {
	var out strings.Builder
	p := Printer{Out: &out, Regions: []string{"a", "idle", "b"}, Width: 55}
	p.SetFaults([]Fault{
		faultDuring("earlier", 1, 2),
		faultDuring("lag", 3, 0),
		faultDuring("cut", 5, 7, "a", "b"),
		faultDuring("elsewhere", 6, 7, "c"),
		faultDuring("last", 8, 11),
		faultDuring("later", 12, 13),
	})
	rollback := headingAt("a", 9, "rollback")
	rollback.OwnChoice = "Meridian's own choice, on one line"
	for _, e := range []*Entry{headingAt("b", 4, "one"), headingAt("a", 5, "two"), headingAt("a", 7, "three"), rollback} {
		if err := p.Add(e, nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Close(); err != nil {
		t.Fatal(err)
	}
	const want = `             a                    b
2030-01-02
00:00:03.000 ══ lag begins ════════════════════════════
00:00:04.000 │                    ● #4 one
00:00:05.000 ● #5 two             │
00:00:05.000 ══ cut begins ════════════════════════════
00:00:07.000 ══ cut ends ══════════════════════════════
00:00:07.000 ● #7 three           │
00:00:08.000 ══ last begins ═══════════════════════════
00:00:09.000 ● #9 rollback        │
             │ ! Meridian's own choice, on one line
00:00:11.000 ══ last ends ═════════════════════════════
`
	if diff := cmp.Diff(want, out.String()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestFollowingPrinterLearnsOfFaultsAndRegions(t *testing.T) {
	var out strings.Builder
	p := Printer{Out: &out, Regions: []string{"a", "b"}, Width: 80, Follow: true}
	add := func(e *Entry, faults ...Fault) {
		t.Helper()
		p.SetFaults(faults)
		if err := p.Add(e, nil); err != nil || !strings.Contains(out.String(), e.Text) {
			t.Fatalf("%q is not printed at once (%v):\n%s", e.Text, err, &out)
		}
	}
	add(headingAt("a", 2, "one"), faultDuring("cut", 1, 0))
	add(headingAt("new", 4, "two"), faultDuring("cut", 1, 3))
	for _, text := range []string{"cut begins", "cut ends", " new\n"} {
		if n := strings.Count(out.String(), text); n != 1 {
			t.Errorf("%q is printed %d times, want once:\n%s", text, n, &out)
		}
	}
}
