package cli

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
	"github.com/meridian-kms/meridian/cluster/internal/advice"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/process/nodelog"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// Limits on the events in the evidence.
const (
	maxViolatedKeys   = 8
	eventsTimeout     = 30 * time.Second
	eventColumnWidth  = 60   // for each Region
	maxReportedEvents = 2000 // lines for each key; the file has all
)

// The files of the evidence have the recording's name with these suffixes.
const (
	logsSuffix   = ".logs"
	eventsSuffix = ".events"
	reportSuffix = ".html"
)

// evidence is what outlives the cluster after a check has failed: a recording, and the files beside it.
type evidence struct {
	recording string
	files     report.Facts     // what has been saved, and where
	events    []report.Section // of each violated key
	problems  []error          // what could not be saved
}

// newRecordingPath returns a name for a recording in a new temporary directory, which can also hold the evidence.
func newRecordingPath() (string, error) {
	dir, err := os.MkdirTemp("", "meridian-check-")
	return filepath.Join(dir, "run.jsonl"), err
}

// collectEvidence saves what only the cluster has: its processes' logs, and the events of the violated keys.
func collectEvidence(ctx context.Context, c *client.Client, recording string, verdicts []clients.Verdict) *evidence {
	e := &evidence{recording: recording}
	if current, err := client.Open(string(c.Dir), func(string, ...any) {}); err == nil { // nodes may have been replaced
		current.Network = c.Network
		c = current
	}
	e.saveLogs(c)
	e.saveEvents(context.WithoutCancel(ctx), c, violatedKeys(verdicts))
	e.files = append(e.files, report.Fact{Name: "recording", Value: recording})
	return e
}

// saveLogs copies the logs of the cluster's processes. Under `meridian serve`, the nodes have none of their own.
func (e *evidence) saveLogs(c *client.Client) {
	if supervisor, _ := process.Supervisor(c.Dir).Find(); supervisor.Shared {
		return
	}
	dir := e.recording + logsSuffix
	if err := nodelog.Save(c.Dir, c.File.LocalNodes(), dir); err != nil {
		e.problems = append(e.problems, fmt.Errorf("cannot copy every log: %w", err))
	}
	e.files = append(e.files, report.Fact{Name: "logs", Value: dir})
}

// saveEvents writes what `meridian events --key` shows for each key, which includes no key material.
func (e *evidence) saveEvents(ctx context.Context, c *client.Client, keys []string) {
	if len(keys) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, eventsTimeout)
	defer cancel()
	file := e.recording + eventsSuffix
	var all strings.Builder
	for _, key := range keys {
		title := "Events of key " + escape.Line(key)
		diagram := drawEvents(ctx, c, key)
		fmt.Fprintf(&all, "%s\n\n%s\n", title, diagram)

		if lines := strings.SplitAfter(diagram, "\n"); len(lines) > maxReportedEvents {
			diagram = strings.Join(lines[:maxReportedEvents], "") + "The rest is in " + file
		}
		e.events = append(e.events, report.Section{Title: title, Blocks: []report.Block{report.Code(diagram)}})
	}

	if err := os.WriteFile(file, []byte(all.String()), 0o600); err != nil {
		e.problems = append(e.problems, fmt.Errorf("cannot save the events: %w", err))
		return
	}
	e.files = append(e.files, report.Fact{Name: "events", Value: file})
}

// drawEvents returns a key's events with a column for each Region. The text says if a Region could not be read.
func drawEvents(ctx context.Context, c *client.Client, key string) string {
	const color, showKeyIDs = false, false
	regions := c.File.Names()
	var text strings.Builder
	out := escape.Writer(&text)
	diagram := timeline.NewDiagram(out, regions, eventColumnWidth*max(len(regions), 2), color, showKeyIDs)
	filter := newEventFilter(&eventsFlags{regions: regions, query: adminapi.EventQuery{Key: key}})
	err := filter.readCommands(ctx, controlapi.Inspect(c), diagram.DrawCommand)
	switch {
	case err != nil:
		fmt.Fprintln(out, advice.Omit(message(err), err))
	case ctx.Err() != nil:
		fmt.Fprintln(out, "The Regions did not send all events in time.")
	case filter.matched == 0:
		fmt.Fprintln(out, "No Region has logged an event of this key.")
	}
	return text.String()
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
		keys = append(keys, e.Ask.Key, e.Ask.Target, e.Answer.Key)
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

// writeReport writes the report with the events, to the named file or else beside the recording.
func (e *evidence) writeReport(name string, write func(io.Writer) error) error {
	withEvidence := func(w io.Writer) error {
		out := w.(report.Output)
		out.Evidence = e.events
		out.Files = e.absolutePaths()
		return write(out)
	}
	var err error
	if name != "" {
		err = writeReport(name, withEvidence)
	} else {
		name = e.recording + reportSuffix
		err = writeReportOf(e.recording, name, withEvidence)
	}
	if err == nil {
		e.files = append(e.files, report.Fact{Name: "report", Value: name})
	}
	return err
}

// absolutePaths returns the files for a reader who does not know the run's working directory.
func (e *evidence) absolutePaths() report.Facts {
	files := slices.Clone(e.files)
	for i, file := range files {
		if path, err := filepath.Abs(file.Value); err == nil {
			files[i].Value = path
		}
	}
	return files
}

// printEvidence names the files that were kept.
func (a *app) printEvidence(e *evidence) {
	for _, problem := range e.problems {
		a.note("%v", problem)
	}
	for _, file := range e.files {
		a.note("%s: %s", file.Name, file.Value)
	}
}
