package strictyaml

import (
	"runtime"
	"strings"
	"testing"
)

func TestDenseFileIsRejectedUnparsed(t *testing.T) {
	const size = 4 << 20
	for _, test := range []struct{ start, item string }{
		{"keys: [", "0,"},
		{"keys: [", "[],"},
		{"keys: {", "a,"},
		{"keys: [", `"":0,`},
		{"", "-\n"},
		{"", "-\u0085"},
		{"", "a:\n"},
		{"", "?\n"},
	} {
		file := []byte(test.start + strings.Repeat(test.item, size/len(test.item)))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := new(Reader).Open(file, len(file))
		runtime.ReadMemStats(&after)
		if err == nil || !strings.Contains(err.Error(), "values, the limit for a file of this size") {
			t.Errorf("%q: got %v, want the limit on values", test.item, err)
		}
		if used := after.TotalAlloc - before.TotalAlloc; used > 8*size {
			t.Errorf("%q: allocated %d bytes for a file of %d", test.item, used, size)
		}
	}
}

func TestLargeRealFileIsNotTooDense(t *testing.T) {
	const key = "- {keyId: 1234abcd-12ab-34cd-56ef-1234567890ab, aliases: [alias/a], tags: {env: dev, team: a, app: b}}\n"
	if err := checkDensity(strings.Repeat(key, (16<<20)/len(key))); err != nil {
		t.Error(err)
	}
}
