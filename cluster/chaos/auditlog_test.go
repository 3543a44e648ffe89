package chaos

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/region/layout"
)

// writeAuditLog writes an audit file from words. A digit is the record of that request, and "3!" that of its
// failure. "crash" and "lost" are the log's notices, "torn" is a record that a power loss destroyed, and "open" the
// marker of a log that was never closed.
func writeAuditLog(t *testing.T, dir, words string) {
	files := map[string]string{}
	for i, word := range strings.Fields(words) {
		var fields string
		switch word {
		case "open":
			files["open"] = ""
			continue
		case "torn":
			files["00000001.jsonl"] += "\x00\x00\n"
			continue
		case "crash":
			fields = `"eventName":"AuditLogInterrupted"`
		case "lost":
			fields = `"eventName":"AuditRecordsLost","serviceEventDetails":{"records":1}`
		default:
			fields = fmt.Sprintf(`"eventName":"Encrypt","requestID":%q,"errorCode":%q`, word[:1], word[1:])
		}
		files["00000001.jsonl"] += fmt.Sprintf(`{%s,"meridian":{"number":%d}}`+"\n", fields, i+1)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func running(string) bool { return true }

func TestAuditGapsExcuseOnlyTheirOwnTime(t *testing.T) {
	const node = "us-east-1/1"
	attempts := []Attempt{{Error: "no response"}, {Status: 503}, {Status: 400, Node: node}} // these need no record
	for i := 1; i <= 5; i++ {
		attempts = append(attempts, Attempt{
			Operation: "Encrypt", RequestID: strconv.Itoa(i), Status: 200, Node: node, Account: "000000000000",
			Start: int64(10 * i), End: int64(10*i + 5),
		})
	}
	for _, test := range []struct {
		replaced, log string
		missing       int // the first request that is reported
		checked       int
	}{
		{"", "1 2 3 4 5", 0, 5},
		{"", "1 2 4 5", 3, 5},
		{"", "1 2 3 4 open", 5, 5},
		{"", "1 2 3! 4 5", 3, 5},
		{"", "1 crash 4 5", 0, 3},
		{"", "crash 3 4 5", 0, 3},
		{"", "1 2 crash", 0, 2},
		{"", "2 crash 4 5", 1, 4},
		{"", "1 crash 3 5", 4, 4},
		{"", "1 torn 3 crash 5", 0, 3},
		{"", "1 crash 2 torn 4 5", 3, 5},
		{"", "1 3 lost 4 5", 0, 4},
		{"", "1 lost 4 5", 3, 4},
		{"", "1 lost 2 3 5", 4, 5},
		{"1 2", "3 4 5", 0, 5},
		{"1", "3 4 5", 2, 5},
		{"1 open", "4 5", 0, 3},
		{"1 open", "3 5", 4, 4},
	} {
		dir := layout.Dir(t.TempDir())
		writeAuditLog(t, filepath.Join(dir.RetainedAudit("us-east-1"), "1-20000101T000000.000Z"), test.replaced)
		writeAuditLog(t, dir.Node(node).Audit(), test.log)
		var v clients.Verdict
		compareAuditLogs(&v, dir, attempts, running)
		reported := strings.Contains(v.Violation, fmt.Sprintf("(request %d)", test.missing))
		if v.OK() != (test.missing == 0) {
			t.Errorf("%+v: verdict = %s, want a pass: %t", test, v, test.missing == 0)
		}
		if v.OK() == reported {
			t.Errorf("%+v: violation = %q, want it to name the missing request", test, v.Violation)
		}
		if v.Checked != test.checked {
			t.Errorf("%+v: checked requests = %v, want %v", test, v.Checked, test.checked)
		}
	}
}

func TestAuditSizeLimitExcusesOnlyTheOldest(t *testing.T) {
	const node = "us-east-1/1"
	dir := layout.Dir(t.TempDir())
	log := dir.Node(node).Audit()
	writeAuditLog(t, log, "2")
	if err := os.Rename(filepath.Join(log, "00000001.jsonl"), filepath.Join(log, "00000002.jsonl")); err != nil {
		t.Fatal(err)
	}
	var attempts []Attempt
	for i := range int64(3) {
		a := Attempt{Operation: "Encrypt", Status: 200, Node: node, Account: "000000000000", Start: i + 1, End: i + 1}
		a.RequestID = fmt.Sprint(i + 1)
		attempts = append(attempts, a)
	}
	for file := 3; file <= 9; file++ {
		if err := os.WriteFile(filepath.Join(log, fmt.Sprintf("%08d.jsonl", file)), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		want := "(request 1)"
		if file == 9 { // the log has as many files as it keeps
			want = "(request 3)"
		}
		var v clients.Verdict
		compareAuditLogs(&v, dir, attempts, running)
		if !strings.Contains(v.Violation, want) {
			t.Errorf("with files 2 to %d: got %s, want %s", file, v, want)
		}
	}
}
