package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/meridian-kms/meridian/cluster/chaos/evidence"
	"github.com/meridian-kms/meridian/cluster/internal/advice"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// drawEvents returns a key's events with a column for each Region. The text says if a Region could not be read.
func drawEvents(ctx context.Context, c *client.Client, key string) string {
	const eventColumnWidth = 60 // for each Region
	regions := c.Layout.Names()
	var text strings.Builder
	out := escape.Writer(&text)
	diagram := timeline.NewDiagram(out, regions, timeline.Layout{Width: eventColumnWidth * max(len(regions), 2)})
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

// writeEvidenceReport writes the report with the events, to the named file or else beside the recording.
func writeEvidenceReport(f *evidence.Files, name string, write func(io.Writer) error) error {
	var err error
	if name != "" {
		err = writeReport(name, f.AddTo(write))
	} else {
		name = f.Recording + evidence.ReportSuffix
		err = writeReportOf(f.Recording, name, f.AddTo(write))
	}
	if err == nil {
		f.Saved = append(f.Saved, report.Fact{Name: "report", Value: name})
	}
	return err
}

// printEvidence names the files that were kept.
func (a *app) printEvidence(f *evidence.Files) {
	for _, problem := range f.Problems {
		a.note("%v", problem)
	}
	for _, file := range f.Saved {
		a.note("%s: %s", file.Name, file.Value)
	}
}

// showWithSummary is like show for the text body+closing, and prints the summary's lines to stderr between the two.
// A reader may leave after the body, so the command must have called outliveReaders.
func (a *app) showWithSummary(v any, body string, summary []string, closing string) error {
	if a.aborted() {
		return context.Canceled
	}
	if a.json {
		return a.printJSON(v)
	}
	_, bodyErr := fmt.Fprint(a.out, body)
	for _, line := range summary {
		fmt.Fprintln(a.err, line) // a.note would rewrite a command
	}
	_, err := fmt.Fprint(a.out, closing)
	return cmp.Or(bodyErr, err)
}

// showChaos prints the result of a run or search, with the summary before the last line of its text.
func (a *app) showChaos(v any, text string, summary []string) error {
	lastLine := strings.LastIndex(strings.TrimSuffix(text, "\n"), "\n") + 1
	return a.showWithSummary(v, text[:lastLine], summary, text[lastLine:])
}
