package startfail

import (
	"os"
	"testing"

	"github.com/meridian-kms/meridian/region/layout"
)

func TestRecordCountsConsecutiveFailures(t *testing.T) {
	d := layout.Dir(t.TempDir())
	check := func(process, cause string, count int) {
		t.Helper()
		want := Failure{Format: layout.Format, Process: process, Cause: cause, Count: count}
		if got := Read(d); got != want {
			t.Errorf("Read = %+v, want %+v", got, want)
		}
	}

	Record(d, Gateway, "first")
	Record(d, Gateway, "second\ndetails")
	check(Gateway, "second", 2)
	RecordFinal(d, Supervisor, "third")
	check(Supervisor, "third", Persistent)
	Clear(d)
	Record(d, Supervisor, "fourth")
	check(Supervisor, "fourth", 1)
}

func TestLastError(t *testing.T) {
	path := layout.Dir(t.TempDir()).GatewayLog()
	for log, want := range map[string]string{
		"": "",
		"--- start 1\nmeridian: old\n--- start 2\nlevel=INFO\n":          "",
		"--- start 1\nmeridian: old\n--- start 2\nmeridian: new\n  more": "new",
		"--- start 1\nmsg=\"meridian: x\"\npanic: bug\n\ngoroutine 1:\n": "panic: bug",
	} {
		if err := os.WriteFile(path, []byte(log), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := LastError(path); got != want {
			t.Errorf("LastError of %q = %q, want %q", log, got, want)
		}
	}
}
