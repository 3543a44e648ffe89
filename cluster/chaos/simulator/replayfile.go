package simulator

import (
	"encoding/json"

	"github.com/meridian-kms/meridian/cluster/internal/view/report"
)

// ReplaySection returns the section of an HTML report that holds the trial, for a reader who lacks the files that the
// rerun command names.
func (t Trial) ReplaySection() report.Section {
	file, _ := json.MarshalIndent(t, "", "  ") // cannot fail for these types
	return report.Section{Title: "Replay file", Collapsed: true, Blocks: []report.Block{
		report.Text("The same build repeats this simulation exactly. Save the text below the command as run.json."),
		report.Code("meridian chaos --simulate --replay run.json"),
		report.Code(file),
	}}
}
