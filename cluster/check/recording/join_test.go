package recording

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
)

// header returns the header of a part that began at the given second, and continues that of previous, unless it is 0.
func header(second, previous int) string {
	const began = `"began":"2026-01-01T00:00:%02dZ"`
	text := fmt.Sprintf(`{"history":1,"about":"recorded at the gateway","detail":2,`+began, second)
	if previous != 0 {
		text += fmt.Sprintf(`,"continues":{"file":"run",`+began+`}`, previous)
	}
	return text + "}\n"
}

const (
	request = `{"client":"c1","region":"r","outcome":"ok","ask":{"key":"k"},`
	disable = request + `"op":"DisableKey","start":10,"end":20,"complete":20}` + "\n"
	enabled = request + `"op":"DescribeKey","start":30,"end":40,"complete":40,` +
		`"answer":{"key":"k","state":"Enabled"}}` + "\n"
	resumed = `{"mark":"` + MarkResumed + `","at":50,"place":"r"}` + "\n"
	end     = `{"mark":"` + MarkEnd + `","at":60}` + "\n"
)

// write stores parts as the files run, run.2 and so on, and returns the path of the first.
func write(t *testing.T, parts ...string) string {
	first := filepath.Join(t.TempDir(), "run")
	path := first
	for i, text := range parts {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		path = PartName(first, i+2)
	}
	return first
}

func TestLoad(t *testing.T) {
	unfinished := header(5, 0) + disable
	first := unfinished + end
	lost := enabled + resumed + end
	duringWrite := strings.Replace(enabled, `"complete":40`, `"complete":25`, 1)
	earlierRelease := strings.NewReplacer(`,"complete":20`, "", `,"complete":40`, "").Replace(unfinished + enabled)
	for _, tc := range []struct {
		name      string
		parts     []string
		suffix    string // of the file to load
		violation bool
		output    string
	}{
		{"lost write", []string{first, header(6, 5) + lost}, "", true, "(line 2 of run; line 2 of run.2)"},
		{"clock set back", []string{first, header(1, 5) + lost}, "", true, "continues in run.2"},
		{"order of headers", []string{first, header(7, 6) + lost, header(6, 5) + end}, "", true, "in run.3"},
		{"empty file", []string{first, "", header(6, 5) + lost}, "", true, "continues in run.3"},
		{"later part", []string{first, header(6, 5) + lost}, ".2", false, "run.2 continues run, which was not"},
		{"no field", []string{first, header(6, 0) + lost}, "", false, "run.2 was not checked"},
		{"other recording", []string{first, header(7, 6) + lost}, "", false, "run.2 was not checked"},
		{"unread log", []string{first, header(6, 5) + enabled + end}, "", false, "did not read its log"},
		{"killed before a read", []string{first, header(6, 5) + enabled, header(7, 6) + lost}, "", false, "its log"},
		{"killed", []string{unfinished + `{"cli`, header(6, 5) + lost}, "", false, "run has no end"},
		{"violation before a kill", []string{unfinished + enabled, header(6, 5) + lost}, "", true, "run has no end"},
		{"violation after a kill", []string{unfinished, header(6, 5) + disable + lost}, "", true, "run has no end"},
		{"earlier release killed", []string{earlierRelease, header(6, 5) + end}, "", true, "run has no end"},
		{"write in flight", []string{unfinished + duringWrite}, "", false, "run has no end"},
		{"no request", []string{header(5, 0) + end}, "", false, "nothing was judged"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h, err := Load(write(t, tc.parts...) + tc.suffix)
			if err != nil {
				t.Fatal(err)
			}
			verdicts := clients.CheckAll(h, clients.Options{})
			output := fmt.Sprintln(verdicts) + clients.Summary(verdicts)
			if got := strings.Contains(output, "VIOLATED"); got != tc.violation {
				t.Errorf("found a violation: %t, want %t\n%s", got, tc.violation, output)
			}
			if !strings.Contains(output, tc.output) {
				t.Errorf("got the output\n%s\nwant it to contain %q", output, tc.output)
			}
		})
	}
}

func TestCompleteness(t *testing.T) {
	endedBy := func(cause string) string { return strings.Replace(end, "}", `,"cause":"`+cause+`"}`, 1) }
	first := header(5, 0) + disable
	stopped := first + endedBy(CauseStop)
	shutDown := first + endedBy(CauseShutdown)
	second := header(6, 5) + resumed + endedBy(CauseStop)
	const gap = `{"mark":"skipped records","kind":"gap","at":1}` + "\n"
	for _, tc := range []struct {
		name  string
		parts []string
		want  string // in the reasons; empty if the recording is complete
	}{
		{"stopped", []string{stopped}, ""},
		{"earlier release", []string{first + end}, ""},
		{"restarted", []string{shutDown, second}, ""},
		{"other files after a stop", []string{stopped, "notes", header(7, 0)}, ""},
		{"absent part", []string{shutDown}, "run ends at a shutdown"},
		{"empty part", []string{first + end, ""}, "run.2 was not checked"},
		{"damaged part", []string{shutDown, second[1:]}, "run.2 was not checked"},
		{"damaged before a restart", []string{shutDown, second[1:], second}, "run.2 was not checked"},
		{"broken chain", []string{first + end, header(7, 6) + end}, "run.2 was not checked"},
		{"absent first part", []string{second}, "continues run, which was not checked"},
		{"full", []string{first + strings.Replace(end, MarkEnd, MarkFull, 1), second}, "size limit"},
		{"killed", []string{first}, "run has no end"},
		{"unread log", []string{shutDown, header(6, 5) + end}, "did not read its log"},
		{"gap", []string{first + gap + end}, "skipped records"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			h, missing, err := Inspect(write(t, tc.parts...))
			if err != nil {
				t.Fatal(err)
			}
			if tc.want == "" && len(missing) > 0 {
				t.Errorf("got the reasons %q, want none", missing)
			}
			if !strings.Contains(fmt.Sprint(missing), tc.want) {
				t.Errorf("got the reasons %q, want %q", missing, tc.want)
			}
			if !strings.Contains(fmt.Sprint(h.Notes), tc.want) {
				t.Errorf("got the notes %q, want %q", h.Notes, tc.want)
			}
		})
	}
}

func TestOverflowingTimesAreRejected(t *testing.T) {
	endless := strings.Replace(disable, `"end":20`, `"end":9223372036854775807`, 1)
	for name, parts := range map[string][]string{
		"distant start":  {header(1, 0), strings.Replace(header(2, 1), "2026", "2926", 1)},
		"endless first":  {header(1, 0) + endless, header(2, 1)},
		"endless second": {header(1, 0), header(2, 1) + endless},
	} {
		if _, err := Load(write(t, parts...)); err == nil {
			t.Errorf("%s: Load succeeded, want an error", name)
		}
	}
}

func TestFaultOfTwoPartsCountsOnce(t *testing.T) {
	const begun = `{"mark":"advance","kind":"clock","id":7,"at":%d}` + "\n"
	const ended = `{"mark":"ended","ends":7,"at":5}` + "\n"
	h, err := Load(write(t, header(1, 0)+fmt.Sprintf(begun, 10)+end, header(2, 1)+fmt.Sprintf(begun, -90)+ended+end))
	if err != nil {
		t.Fatal(err)
	}
	want := []history.Mark{{Text: "advance", Kind: history.KindClock, ID: 1, At: 10, Until: 1e9 + 5}}
	if diff := cmp.Diff(want, h.Spans()); diff != "" {
		t.Errorf("faults (-want +got):\n%s", diff)
	}
}

func TestIdentityFileOfLaterPartCounts(t *testing.T) {
	without := strings.Replace(header(1, 0), "{", `{"noIdentities":true,`, 1)
	h, err := Load(write(t, without+end, header(2, 1)+end))
	if err != nil {
		t.Fatal(err)
	}
	if h.Header.NoIdentities {
		t.Error("the joined header has NoIdentities, want it unset because the second part had an identity file")
	}
}

// FuzzParts checks that no pair of files causes a panic, a loop, or a position later than the new part's start.
func FuzzParts(f *testing.F) {
	f.Add(header(1, 0)+disable+`{"cli`, header(2, 1)+enabled+resumed+end)
	f.Add(header(1, 1)+`{"mark":"m","checkpoint":{"logs":{"r":{"token":"r.1.5","since":3}}}}`, header(1, 1))
	f.Fuzz(func(t *testing.T, first, second string) {
		path := write(t, first, second)
		_, _ = Load(path)
		rec, err := history.NewRecorder(io.Discard, history.Header{})
		if err != nil {
			t.Fatal(err)
		}
		for region, position := range Resume(Files(path), rec).Logs {
			if position.Since > 0 {
				t.Errorf("%s resumes at time %d, want at most 0", region, position.Since)
			}
		}
	})
}
