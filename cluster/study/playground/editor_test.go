package playground

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
)

// draftResult is the decoded response of the console's "scenario" endpoint.
type draftResult struct {
	Errors []struct {
		Line    int
		Message string
	}
	Report scenario.Report
}

func (v visitor) runDraft(text string) (result draftResult) {
	v.Helper()
	body, err := json.Marshal(map[string]string{"text": text})
	if err != nil {
		v.Fatal(err)
	}
	v.request("scenario", string(body), &result)
	return result
}

func TestEditorReportsErrorsByLine(t *testing.T) {
	visit(t, func(v visitor) {
		errs := v.runDraft("title t\nin us-east-1 CreateKee\n\npartitoin us-east-1 eu-west-1\nbecause why").Errors
		var lines []int
		for _, e := range errs {
			lines = append(lines, e.Line)
		}
		if diff := cmp.Diff([]int{2, 4, 5}, lines); diff != "" {
			t.Fatalf("lines with errors (-want +got):\n%s", diff)
		}
		if want := "partitoin"; !strings.Contains(errs[1].Message, want) {
			t.Errorf("error in line 4 %q lacks %q", errs[1].Message, want)
		}
		if errs := v.runDraft("").Errors; len(errs) != 1 || errs[0].Line != 0 || !strings.Contains(errs[0].Message, "no steps") {
			t.Errorf("empty text: got %+v, want one error without a line", errs)
		}
	})
}

func TestEditorLeavesClusterAlone(t *testing.T) {
	visit(t, func(v visitor) {
		r := v.runDraft("title t\nin us-east-1 CreateKey\npartition us-east-1 eu-west-1").Report
		if r.Verdict != scenario.Passed || !strings.Contains(string(r.Steps[0].Response.Output), `"KeyState":"Enabled"`) {
			t.Fatalf("got %+v, want a passed run with the CreateKey response", r)
		}
		s := v.waitFor("the keys are listed", func(s *liveState) bool { return len(s.Keys.Value.Rows) > 0 })
		if keys, faults := s.Keys.Value.Rows, s.Status.Value.Faults; len(keys) != 1 || len(faults) != 0 {
			t.Errorf("the cluster has %d keys and faults %v, want only the sample key", len(keys), faults)
		}
	})
}

func TestEditorStopsEndlessOutput(t *testing.T) {
	visit(t, func(v visitor) {
		r := v.runDraft("title t\nrepeat 1000\nrepeat 1000\nsay " + strings.Repeat("long ", 400) + "\nend\nend").Report
		if r.Verdict != scenario.Stopped || !strings.Contains(r.Reason, "output limit") || len(r.Steps) > 1000 {
			t.Errorf("got verdict %s (%s) after %d steps, want a stop at the output limit", r.Verdict, r.Reason, len(r.Steps))
		}
	})
}
