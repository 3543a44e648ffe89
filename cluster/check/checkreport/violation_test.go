package checkreport

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
)

const staleFollower = `{"history":1,"detail":2}
{"mark":"begun: r/1 is killed","kind":"stopped","id":1,"at":1}
{"mark":"ended: r/1 is killed","ends":1,"at":2}
{"mark":"begun: partition r/2 r","kind":"partition","id":2,"at":3}
{"client":"a","region":"r","node":"r/1","op":"DisableKey","start":1000000,"end":2000000,` +
	`"outcome":"ok","ask":{"key":"k"}}
{"client":"b","region":"r","node":"r/2","op":"Encrypt","start":3000000,"end":4000000,` +
	`"outcome":"ok","ask":{"key":"k"},"answer":{"key":"k"}}
{"mark":"ended: partition r/2 r","ends":2,"at":9000000}
`

func TestViolationShowsFaultNodeAndWrongResponse(t *testing.T) {
	h, err := history.Read(strings.NewReader(staleFollower))
	if err != nil {
		t.Fatal(err)
	}
	page := Check("run", h, clients.CheckAll(h, clients.Options{}))
	var got []string
	for _, lane := range page.Sections[0].Blocks[1].(report.Plot).Lanes {
		bar := lane.Intervals[0]
		got = append(got, fmt.Sprintf("%s: %.0f-%.0f %s", lane.Name, bar.From, bar.To, bar.Status))
	}
	want := []string{
		"partition r/2 r: 0-3 ",
		"5. DisableKey in r/1: 0-1 pass",
		"6. Encrypt in r/2 (wrong response): 2-3 fail",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("lanes (-want +got):\n%s", diff)
	}
}

func TestRequestHasOneNumber(t *testing.T) {
	h, err := history.Read(strings.NewReader(staleFollower))
	if err != nil {
		t.Fatal(err)
	}
	var page strings.Builder
	if err := Check("run", h, clients.CheckAll(h, clients.Options{})).Write(&page); err != nil {
		t.Fatal(err)
	}
	// A number precedes the operation in a lane's name, and in the row of a table.
	numbers := regexp.MustCompile(`>(\d+)(?:\. |</th><td[^>]*><div>)Encrypt`).FindAllStringSubmatch(page.String(), -1)
	if len(numbers) < 4 {
		t.Fatalf("the request is numbered %d times, want two lanes and two tables", len(numbers))
	}
	for _, n := range numbers {
		if n[1] != "6" {
			t.Errorf("the request has the number %s in %q, want its line, 6", n[1], n[0])
		}
	}
}

// FuzzCheckAndReport checks that every recording that can be read can also be checked and reported.
func FuzzCheckAndReport(f *testing.F) {
	f.Add(staleFollower)
	f.Add(strings.ReplaceAll(staleFollower, "4000000", "9223372036854775807"))
	const request = `{"client":"a","region":"r","outcome":"ok","ask":{"key":"k"},`
	f.Add(`{"history":1}` + "\n" + request + `"op":"DisableKey","caller":"root"}`) // a field of a later revision
	f.Add(strings.Join([]string{                                                   // the violation ends with a scheduled deletion
		`{"history":1,"detail":2}`,
		`{"mark":"advance","at":1,"kind":"clock","id":1,"by":34560000000000000}`,
		request + `"op":"DescribeKey","start":2,"end":3,"answer":{"key":"k","state":"PendingDeletion"}}`,
		request + `"op":"DisableKey","start":4,"end":5}`,
	}, "\n"))
	f.Fuzz(func(t *testing.T, text string) {
		h, err := history.Read(strings.NewReader(text))
		if err != nil {
			return
		}
		verdicts := clients.CheckAll(h, clients.Options{SearchTimeout: time.Second})
		if err := Check("run", h, verdicts).Write(io.Discard); err != nil {
			t.Error(err)
		}
	})
}
