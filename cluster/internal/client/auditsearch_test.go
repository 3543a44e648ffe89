package client

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSearchDecodesOnlyTheLatestWantedLines(t *testing.T) {
	const requests = 3 * maxFound
	var log strings.Builder
	for i := range requests {
		for _, operation := range []string{"Encrypt", "Decrypt"} {
			fmt.Fprintf(&log, `{"eventName":%q,"requestID":"%d","userAgent":"app"}`+"\n", operation, i)
		}
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "00000002.jsonl"), []byte(log.String()), 0o600); err != nil {
		t.Fatal(err)
	}

	records, err := searchAuditLog(dir, Mentions("app", "Encrypt"))
	if err != nil || len(records) != maxFound {
		t.Fatalf("found %d records, %v; want %d", len(records), err, maxFound)
	}
	for i, r := range records {
		if want := fmt.Sprint(requests - maxFound + i); r.Event.RequestID != want || r.Event.Name != "Encrypt" {
			t.Fatalf("record %d is %s, want the Encrypt with ID %s", i, r.Line, want)
		}
	}
}
