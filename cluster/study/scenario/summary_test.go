package scenario_test

import (
	"encoding/json"
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/internal/jsonpath"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestShownOutputIsPartOfResponse runs every built-in scenario and checks that each line that the
// console shows under a command is the response's error or one of its fields.
func TestShownOutputIsPartOfResponse(t *testing.T) {
	sizetest.Slow(t)
	for _, s := range simLibrary(t) {
		t.Run(s.Name, func(t *testing.T) {
			requests := 0
			for _, step := range scenario.Run(t.Context(), s, simulated(t, s, 1), io.Discard, scenario.Options{Responses: true}).Steps {
				if step.Response != nil {
					requests++
					checkExcerpt(t, step)
				}
			}
			if requests == 0 {
				t.Error("no step has a response")
			}
		})
	}
}

func checkExcerpt(t *testing.T, step scenario.Step) {
	t.Helper()
	shown, response := step.Summary.Text, step.Response
	if response.Code != "" {
		if want := strings.TrimSuffix(response.Code+": "+response.Message, ": "); shown != want {
			t.Errorf("line %d shows %q, want %q", step.Line, shown, want)
		}
		return
	}
	var output any
	_ = json.Unmarshal(response.Output, &output) // operations without output leave it nil
	for line := range strings.Lines(shown) {
		path, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		field, found := jsonpath.At(output, path)
		actual, _ := json.Marshal(field)
		prefix, shortened := strings.CutSuffix(value, "…")
		if !found || value != string(actual) && (!shortened || !strings.HasPrefix(string(actual), prefix)) {
			t.Errorf("line %d shows %q, which is not part of %s", step.Line, line, response.Output)
		}
	}
}

// TestSummaryFields checks that a summary shows the fields that a step expects, and that it shows
// plaintext only if responses were requested.
func TestSummaryFields(t *testing.T) {
	s, err := scenario.Parse("test", `title t
in us-east-1 CreateKey
save $k = KeyMetadata.KeyId
in us-east-1 Encrypt KeyId=$k Plaintext=text:hello
save $c = CiphertextBlob
in us-east-1 Decrypt CiphertextBlob=$c
expect EncryptionAlgorithm = SYMMETRIC_DEFAULT`)
	if err != nil {
		t.Fatal(err)
	}
	decrypt := func(o scenario.Options) string {
		return scenario.Run(t.Context(), s, simulated(t, s, 1), io.Discard, o).Steps[2].Summary.Text
	}
	if got, want := decrypt(scenario.Options{Responses: true}), "Plaintext: \"aGVsbG8=\"\nEncryptionAlgorithm: \"SYMMETRIC_DEFAULT\""; got != want {
		t.Errorf("with responses: got %q, want %q", got, want)
	}
	if got := decrypt(scenario.Options{}); !strings.HasPrefix(got, `KeyId: "arn:aws:kms:`) || strings.Contains(got, "Plaintext") {
		t.Errorf("without responses: got %q, want only the key ID", got)
	}
}

// TestLibraryTerms keeps paraphrases of AWS terms and Region codes out of the built-in scenarios.
func TestLibraryTerms(t *testing.T) {
	paraphrase := regexp.MustCompile(`(?i)\b(lock(s|ed)?|opens|mend|news|goes dark|a copy|Virginia|Ireland|Sydney)\b`)
	for _, s := range library(t) {
		texts := []string{s.Title, s.Teaches, s.AWSDocs}
		for _, p := range s.Parts() {
			texts = append(append(texts, p.Text, p.ButtonLabel, p.Explanation), p.Choices...)
			if len(p.Choices) > 0 && p.Explanation == "" {
				t.Errorf("%s: question %q has no `because` line", s.Name, p.Text)
			}
		}
		if found := paraphrase.FindAllString(strings.Join(texts, "\n"), -1); found != nil {
			t.Errorf("%s uses %q: see docs/README.md#glossary for the standard terms", s.Name, found)
		}
	}
}
