package simulator

import (
	"html"
	"regexp"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestReportHoldsItsTrial(t *testing.T) {
	t.Parallel()
	trial := Settings{For: 5 * time.Second, Regions: []string{"us-east-1"}, Nodes: 1}.Trial(7)
	result, err := builtWorker(t).Run(t.Context(), Job{Trial: trial, Report: true, Rerun: "meridian chaos"})
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile(`(?s)--replay run.json</pre>\s*<pre>(.*?)</pre>`).FindSubmatch(result.Files[ReportFile])
	if match == nil {
		t.Fatal("the report has no replay file")
	}
	saved, err := ParseTrial([]byte(html.UnescapeString(string(match[1]))))
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(trial, saved); diff != "" {
		t.Errorf("trial (-played +saved):\n%s", diff)
	}
}
