package history_test

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/check/history"
)

func TestReadNamesTheLineLimit(t *testing.T) {
	_, err := history.Read(strings.NewReader("{\"history\":1}\n\n" + strings.Repeat("x", 1<<20+1)))
	if want := "line 3 of the history: the line is larger than the limit of 1 MiB"; err == nil || !strings.HasPrefix(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestReadDecodesText(t *testing.T) {
	const text = "{\"history\":1}\n{\"mark\":\"quiet\",\"at\":1}\n"
	for name, file := range map[string]string{
		"byte order mark": "\ufeff" + text,
		"CR":              strings.ReplaceAll(text, "\n", "\r"),
		"UTF-16":          "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00",
		"code fence":      "```json\n" + text + "```\n",
	} {
		if h, err := history.Read(strings.NewReader(file)); err != nil || len(h.Marks) != 1 || h.Marks[0].Text != history.Quiet {
			t.Errorf("%s: Read = %+v, %v; want the one mark %q", name, h, err, history.Quiet)
		}
	}
}

func TestEntryShowsThatItWasRetried(t *testing.T) {
	for want, e := range map[string]history.Entry{
		"Sign {}":                       {},
		"Sign (retried: 3 attempts) {}": {Attempts: 3},
		"Sign (retried: 2 attempts) {}": {EarlierIDs: []string{"of an earlier release"}},
		"Sign (a retry) {}":             {Retry: true},
	} {
		e.Operation = "Sign"
		if got := e.String(); !strings.Contains(got, want) {
			t.Errorf("got %q, want it to contain %q", got, want)
		}
	}
}
