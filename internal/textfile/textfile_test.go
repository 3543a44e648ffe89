package textfile

import (
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf8"
)

// TestDecode decodes the same text from each supported encoding and line ending.
func TestDecode(t *testing.T) {
	const text = "name: zoë\nkeys: 🚀\n"
	utf16 := func(order binary.AppendByteOrder) string {
		var b strings.Builder
		for _, unit := range []uint16{'n', 'a', 'm', 'e', ':', ' ', 'z', 'o', 0xeb, '\r', '\n', 'k', 'e', 'y', 's', ':', ' ', 0xd83d, 0xde80, '\r', '\n'} {
			b.Write(order.AppendUint16(nil, unit))
		}
		return b.String()
	}
	for how, saved := range map[string]string{
		"as it is":               text,
		"with a byte order mark": "\ufeff" + text,
		"on Windows":             "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"),
		"on an old Mac":          strings.ReplaceAll(text, "\n", "\r"),
		"by PowerShell":          "\xff\xfe" + utf16(binary.LittleEndian),
		"in big-endian UTF-16":   "\xfe\xff" + utf16(binary.BigEndian),
	} {
		if got, err := Decode([]byte(saved)); err != nil || got != text {
			t.Errorf("%s: Decode = %q, %v; want %q", how, got, err, text)
		}
	}
	for saved, want := range map[string]string{
		"```yaml\n" + text + "```\n":  "\n" + text,
		"\n```\n" + text + "```":      "\n\n" + text,
		"```yaml\n" + text:            "\n" + text,
		"a: |\n  ```\n  b\n  ```\n":   "a: |\n  ```\n  b\n  ```\n",
		"name: zo\xeb\n":              "line 1: invalid UTF-8: save the file with UTF-8 encoding",
		"a: b\nPK\x03\x04\x00\x00: c": "line 2: unexpected NUL character: save the file as UTF-8",
		"\ufeffname: zo\xeb\n":        "line 1: invalid UTF-8: save the file with UTF-8 encoding",
		"a\x00\n\x00":                 "line 1: unexpected NUL character: save the file as UTF-8",
		"\x00a\x00\n":                 "line 1: unexpected NUL character: save the file as UTF-8",
		utf16(binary.LittleEndian):    "line 1: unexpected NUL character: save the file as UTF-8",
	} {
		got, err := Decode([]byte(saved))
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%q became %q", saved, got)
		}
	}
}

func TestSpaced(t *testing.T) {
	got := NormalizeSpaces("in\u00a0us-east-1\tCreateKey Description=\"a\u00a0b\"")
	if want := "in us-east-1 CreateKey Description=\"a\u00a0b\""; got != want {
		t.Errorf("NormalizeSpaces = %q, want %q", got, want)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte("\xff\xfea\x00"))
	f.Add([]byte("```yaml\r\na: b\r\n```"))
	f.Fuzz(func(t *testing.T, b []byte) {
		text, err := Decode(b)
		if err == nil && (!utf8.ValidString(text) || strings.ContainsAny(text, "\r\x00")) {
			t.Errorf("%q became %q", b, text)
		}
	})
}
