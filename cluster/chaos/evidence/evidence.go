// Package evidence keeps what explains a failed check after its cluster is gone, and summarizes the failure.
//
//	evidence.go    saves the logs and the events of the violated keys beside the recording
//	aside.go       protects an earlier run's evidence from the next run
//	summary.go     summarizes the checkers' verdicts in a few lines
//	runsummary.go  adds the seeds and the rerun command of a chaos run or search
package evidence

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/process/nodelog"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
	"github.com/meridian-kms/meridian/internal/escape"
)

// Limits on the events in the evidence.
const (
	maxViolatedKeys   = 8
	eventsTimeout     = 30 * time.Second
	maxReportedEvents = 2000 // lines for each key; the file has all
)

// The files of the evidence have the recording's name with these suffixes.
const (
	logsSuffix   = ".logs"
	eventsSuffix = ".events"
	ReportSuffix = ".html"
)

// Files is what outlives the cluster after a check has failed: a recording, and the files beside it.
type Files struct {
	Recording string
	Saved     report.Facts     // what has been saved, and where
	Problems  []error          // what could not be saved
	events    []report.Section // of each violated key
}

// NewRecordingPath returns a name for a recording in a new temporary directory, which can also hold the evidence.
func NewRecordingPath() (string, error) {
	dir, err := os.MkdirTemp("", "meridian-check-")
	return filepath.Join(dir, "run.jsonl"), err
}

// An EventRenderer returns the text that shows a key's events, or why they cannot be read.
type EventRenderer func(ctx context.Context, c *client.Client, key string) string

// Collect saves what only the cluster has: its processes' logs, and the events of the violated keys.
func Collect(
	ctx context.Context, c *client.Client, recording string, verdicts []clients.Verdict, render EventRenderer,
) *Files {
	e := &Files{Recording: recording}
	if current, err := client.Open(string(c.Dir), func(string, ...any) {}); err == nil { // nodes may have been replaced
		current.Network = c.Network
		c = current
	}
	e.SaveLogs(c)
	e.saveEvents(context.WithoutCancel(ctx), c, violatedKeys(verdicts), render)
	e.Saved = append(e.Saved, report.Fact{Name: "recording", Value: recording})
	return e
}

// SaveLogs copies the logs of the cluster's processes. Under `meridian serve`, the nodes have none of their own.
func (f *Files) SaveLogs(c *client.Client) {
	if supervisor, _ := process.Supervisor(c.Dir).Find(); supervisor.WholeCluster {
		return
	}
	dir := f.Recording + logsSuffix
	if err := nodelog.Save(c.Dir, c.Layout.LocalNodes(), dir); err != nil {
		f.Problems = append(f.Problems, fmt.Errorf("cannot copy every log: %w", err))
	}
	f.Saved = append(f.Saved, report.Fact{Name: "logs", Value: dir})
}

// saveEvents writes what `meridian events --key` shows for each key, which includes no key material.
func (f *Files) saveEvents(ctx context.Context, c *client.Client, keys []string, render EventRenderer) {
	if len(keys) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, eventsTimeout)
	defer cancel()
	file := f.Recording + eventsSuffix
	var all strings.Builder
	for _, key := range keys {
		title := "Events of key " + escape.Line(key)
		diagram := render(ctx, c, key)
		fmt.Fprintf(&all, "%s\n\n%s\n", title, diagram)

		if lines := strings.SplitAfter(diagram, "\n"); len(lines) > maxReportedEvents {
			diagram = strings.Join(lines[:maxReportedEvents], "") + "The rest is in " + file
		}
		f.events = append(f.events, report.Section{Title: title, Blocks: []report.Block{report.Code(diagram)}})
	}

	if err := os.WriteFile(file, []byte(all.String()), 0o600); err != nil {
		f.Problems = append(f.Problems, fmt.Errorf("cannot save the events: %w", err))
		return
	}
	f.Saved = append(f.Saved, report.Fact{Name: "events", Value: file})
}

// keyInText matches a key's ID in a verdict without a subject. A request ID looks like that of a single-Region key.
var keyInText = regexp.MustCompile(`(mrk-[0-9a-f]{32})|\bkey[ /]([0-9a-f-]{36})`)

// keysOf returns the IDs of the keys that a verdict concerns, beginning with the most relevant.
func keysOf(v clients.Verdict) (keys []string) {
	if v.Subject != nil {
		return v.Subject.Keys
	}
	for _, match := range keyInText.FindAllStringSubmatch(cmp.Or(v.Violation, v.Undecided), -1) {
		keys = append(keys, match[1:]...)
	}
	for _, e := range v.Example {
		keys = append(keys, e.Request.Key, e.Request.Target, e.Response.Key)
	}
	return slices.DeleteFunc(keys, func(id string) bool { return id == "" })
}

// violatedKeys returns the keys whose events are saved: those of the summary, and then others that the verdicts name.
func violatedKeys(verdicts []clients.Verdict) (keys []string) {
	add := func(ids ...string) {
		for _, id := range ids {
			if id != "" && len(keys) < maxViolatedKeys && !slices.Contains(keys, id) {
				keys = append(keys, id)
			}
		}
	}
	for _, f := range findingsOf(verdicts) {
		add(f.key)
	}
	for _, v := range verdicts {
		add(keysOf(v)...)
	}
	return keys
}

// AddTo returns a function that writes the same report as write, with the events and the names of the saved files.
func (f *Files) AddTo(write func(io.Writer) error) func(io.Writer) error {
	return func(w io.Writer) error {
		out := w.(report.Output)
		out.Evidence = f.events
		out.Files = f.absolutePaths()
		return write(out)
	}
}

// absolutePaths returns the files for a reader who does not know the run's working directory.
func (f *Files) absolutePaths() report.Facts {
	files := slices.Clone(f.Saved)
	for i, file := range files {
		if path, err := filepath.Abs(file.Value); err == nil {
			files[i].Value = path
		}
	}
	return files
}
