// Package textfile reads the text files that users write. It enforces a size limit, and accepts
// UTF-8, or UTF-16 with a byte order mark, any line endings, and a Markdown code fence
// around the text. Decoding preserves line numbers.
//
//	b, err := textfile.ReadFile(os.Open, path, limit)
//	text, err := textfile.Decode(b)
//
// Commands call [ReadFile], and the parser of each format calls [Decode]. [Open] and [Lines] do the
// same for a stream.
package textfile

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// newDecoder returns a transformer to UTF-8 from the encoding that a byte order mark names. It leaves other input
// unchanged, so that checkLine can report invalid UTF-8.
func newDecoder() transform.Transformer { return unicode.BOMOverride(transform.Nop) }

// Decode converts a file to UTF-8 with LF line endings, removing any byte order mark and Markdown
// code fence. If the file is not valid text, the error names the line.
func Decode(b []byte) (string, error) {
	decoded, _, err := transform.Bytes(newDecoder(), b)
	if err != nil {
		return "", err
	}
	text := strings.ReplaceAll(strings.ReplaceAll(string(decoded), "\r\n", "\n"), "\r", "\n")
	n := 0
	for line := range strings.Lines(text) {
		n++
		if err := checkLine(line); err != nil {
			return "", fmt.Errorf("line %d: %w", n, err)
		}
	}
	return withoutFence(text), nil
}

// ErrNUL is the error for a NUL character. Its usual cause is UTF-16 without a byte order mark.
var ErrNUL = errors.New("unexpected NUL character: save the file as UTF-8")

var errNotUTF8 = errors.New("invalid UTF-8: save the file with UTF-8 encoding")

func checkLine(line string) error {
	switch {
	case strings.ContainsRune(line, 0):
		return ErrNUL
	case !utf8.ValidString(line):
		return errNotUTF8
	}
	return nil
}

const fence = "```"

// withoutFence blanks the lines of a surrounding Markdown code fence, preserving line numbers.
func withoutFence(text string) string {
	if !strings.HasPrefix(strings.TrimLeft(text, " \n"), fence) {
		return text
	}
	begin := strings.Index(text, fence)
	_, rest, _ := strings.Cut(text[begin:], "\n")
	text = text[:begin] + "\n" + rest
	if end := strings.TrimRight(text, " \n"); strings.HasSuffix(end, "\n"+fence) {
		text = strings.TrimSuffix(end, fence)
	}
	return text
}

// IsNoBreak reports whether r is a no-break space, which often appears in text pasted from word
// processors and web pages.
func IsNoBreak(r rune) bool { return r == '\u00a0' || r == '\u202f' || r == '\u2007' }

// NormalizeSpaces replaces tabs and no-break spaces with plain spaces, except inside double quotes.
func NormalizeSpaces(line string) string {
	quoted := false
	return strings.Map(func(r rune) rune {
		if r == '"' {
			quoted = !quoted
		}
		if !quoted && (r == '\t' || IsNoBreak(r)) {
			return ' '
		}
		return r
	}, line)
}
