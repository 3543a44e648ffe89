package logevent

import (
	"bytes"
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/region/adminapi"
)

func TestTypesMatchCodec(t *testing.T) {
	want := map[string]string{}
	for number := range uint16(math.MaxUint16) {
		name := codec.Name(eventlog.Event{Type: number})
		if !strings.HasPrefix(name, "event type ") {
			want[name] = name
		}
	}

	source, err := os.ReadFile("types.go")
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, constant := range regexp.MustCompile(`(\w+) +Type = "(.*)"`).FindAllStringSubmatch(string(source), -1) {
		got[constant[1]] = constant[2]
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("event types (-codec +types.go):\n%s", diff)
	}
}

// goldenEvents returns the JSON of every version of every event, with all fields set, by file name.
func goldenEvents(t testing.TB) map[string][]byte {
	t.Helper()
	files, err := filepath.Glob("../../../../eventlog/codec/testdata/events/*.txt")
	if err != nil {
		t.Fatal(err)
	}
	events := map[string][]byte{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		_, events[filepath.Base(file)], _ = bytes.Cut(text, []byte("\n"))
	}
	return events
}

// TestFieldsMatchCodec fails if the key engine renames a field or changes its type, which Decode would not report.
func TestFieldsMatchCodec(t *testing.T) {
	union := Data{Type: KeyCreated}
	for file, event := range goldenEvents(t) {
		if err := json.Unmarshal(event, &union); err != nil {
			t.Errorf("%s: %v", file, err)
		}
	}
	checkAllSet(t, "Data", reflect.ValueOf(union))
}

func checkAllSet(t *testing.T, path string, v reflect.Value) {
	t.Helper()
	switch {
	case v.IsZero():
		t.Errorf("no event sets %s", path)
	case v.Kind() == reflect.Pointer:
		checkAllSet(t, path, v.Elem())
	case v.Kind() == reflect.Slice:
		checkAllSet(t, path, v.Index(0))
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			checkAllSet(t, path+"."+field.Name, value)
		}
	}
}

func FuzzDecodeKeepsType(f *testing.F) {
	f.Add([]byte(`{"type": "KeyDeleted", "record": 1}`))
	f.Add([]byte(`{"record": {"handoff": {"to": "eu-west-1"`))
	f.Fuzz(func(t *testing.T, text []byte) {
		data := Decode(&adminapi.Event{Type: "HandoffBegun", Data: text})
		if data.Type != HandoffBegun {
			t.Errorf("type = %s, want HandoffBegun", data.Type)
		}
	})
}
