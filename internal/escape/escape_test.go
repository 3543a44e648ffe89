package escape

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

func TestLine(t *testing.T) {
	for in, want := range map[string]string{
		"Łódź 鍵 שלום 👩\u200d💻 \ufffd <b> C:\\new": "Łódź 鍵 שלום 👩\u200d💻 \ufffd <b> C:\\new",
		"a\x1b[2Jb":                `a\u001b[2Jb`,
		"\r\n\t\x00\x7f":           `\r\n\t\u0000\u007f`,
		"\u0085\u009b":             `\u0085\u009b`,
		"\u202e\u2066\u200f\u061c": `\u202e\u2066\u200f\u061c`,
		"\u2028\u2029":             `\u2028\u2029`,
		"\x9b2J\xe2\x80":           `\ufffd2J\ufffd\ufffd`,
	} {
		if got := Line(in); got != want {
			t.Errorf("Line(%q) = %q, want %q", in, got, want)
		}
	}
}

func TestSprintf(t *testing.T) {
	got := Sprintf("%-4s|%.2s\t%v %*d %.1f %q\n", "a", "b\nc", errors.New("d\te"), 3, 7, 0.25, "\x1b")
	if want := "a   |b\\n\td\\te   7 0.2 \"\\x1b\"\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFprintfKeepsEachValueOnOneLine(t *testing.T) {
	var b strings.Builder
	Fprintf(&b, "%s\n", "a\nb")
	Fprintf(&b, "%s\n", "c")
	if want := "a\\nb\nc\n"; b.String() != want {
		t.Errorf("got %q, want %q", &b, want)
	}
}

// FuzzEscape checks that escaping leaves no controls, is idempotent, and preserves JSON values.
func FuzzEscape(f *testing.F) {
	f.Add("plain")
	f.Add("\\\u009b\\\x7f\"\u202e\x1b]0;title\a\r\n\xff<script>")
	f.Fuzz(func(t *testing.T, s string) {
		line := Line(s)
		if !utf8.ValidString(line) || strings.ContainsFunc(line, unicode.IsControl) || Line(line) != line {
			t.Errorf("Line(%q) = %q", s, line)
		}
		var encoded bytes.Buffer
		if err := json.NewEncoder(Writer(&encoded)).Encode(s); err != nil {
			t.Fatal(err)
		}
		var decoded string
		if err := json.Unmarshal(encoded.Bytes(), &decoded); err != nil || decoded != string([]rune(s)) {
			t.Errorf("%q became %s, which decodes to %q, %v", s, &encoded, decoded, err)
		}
	})
}
