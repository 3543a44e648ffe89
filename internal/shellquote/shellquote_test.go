package shellquote

import (
	"os/exec"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

func TestJoinQuotesOnlyWhereNeeded(t *testing.T) {
	got := Join("meridian", "--data=/tmp/a", "My Keys", "", "=ls", "a\nb")
	const want = `meridian --data=/tmp/a 'My Keys' '' '=ls' 'a'$'\n''b'`
	if got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func FuzzShellReadsSameWord(f *testing.F) {
	for _, word := range []string{
		"", "it's", `"$HOME" \n`, "`echo a`", "~", "*", "#", "{a,b}", "a\n'\nb\n", "\t1\r\x1b[0m", "é\u202e\u00a0", "\xff7",
	} {
		f.Add(word)
	}
	f.Fuzz(func(t *testing.T, word string) {
		if strings.Contains(word, "\x00") || len(word) > 4096 {
			return // not a possible argument
		}
		line := Join(word)
		if strings.ContainsFunc(line, unicode.IsControl) || !utf8.ValidString(line) {
			t.Errorf("%q is not printable", line)
		}
		for shell, quoted := range map[string]string{"bash": line, "sh": Script(word)} {
			cmd := exec.CommandContext(t.Context(), shell, "-c", "printf '<%s>' "+quoted+" end")
			cmd.Dir = t.TempDir()
			got, err := cmd.Output()
			if err != nil {
				t.Fatalf("%s rejects %s: %v", shell, quoted, err)
			}
			if want := "<" + word + "><end>"; string(got) != want {
				t.Errorf("%s reads %s as %q, want %q", shell, quoted, got, want)
			}
		}
	})
}
