package compare_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/compare"
	"github.com/meridian-kms/meridian/cluster/kmstest"
)

func TestParseKnownDecodesText(t *testing.T) {
	set, err := compare.Builtin()
	kmstest.OK(t, err)
	const text = "default-key otherwise first\nnew-replica not-there second\n"
	want := compare.Known{
		"default-key": {Verdict: compare.Differs, Reason: "first"},
		"new-replica": {Verdict: compare.Unimplemented, Reason: "second"},
	}
	for name, encoded := range map[string]string{
		"byte order mark": "\ufeff" + text,
		"CR line ends":    strings.ReplaceAll(text, "\n", "\r"),
		"UTF-16":          "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00",
	} {
		if got, err := set.ParseKnown(encoded); err != nil || !maps.Equal(got, want) {
			t.Errorf("%s: ParseKnown = %v, %v; want %v", name, got, err, want)
		}
	}
}
