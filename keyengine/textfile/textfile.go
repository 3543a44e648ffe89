// Package textfile reads the text files that users write. It enforces a size limit, and accepts
// UTF-8 or UTF-16 with or without a byte order mark, any line endings, and a Markdown code fence
// around the text. Decoding preserves line numbers.
//
//	b, err := textfile.ReadFile(os.Open, path, limit)
//	text, err := textfile.Decode(b)
//
// Commands call [ReadFile], and the parser of each format calls [Decode]. [Open] and [Lines] do the
// same for a stream.
package textfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Decode converts a file to UTF-8 with LF line endings, removing any byte order mark and Markdown
// code fence. If the file is not valid text, the error names the line.
func Decode(b []byte) (string, error) {
	text := string(bytes.TrimPrefix(b, []byte("\ufeff")))
	if order := utf16Order(b); order != nil {
		units := make([]uint16, len(b)/2)
		for i := range units {
			units[i] = order.Uint16(b[2*i:])
		}
		text = strings.TrimPrefix(string(utf16.Decode(units)), "\ufeff")
	}
	text = strings.ReplaceAll(strings.ReplaceAll(text, "\r\n", "\n"), "\r", "\n")
	n := 0
	for line := range strings.Lines(text) {
		n++
		if err := checkLine(line); err != nil {
			return "", fmt.Errorf("line %d: %w", n, err)
		}
	}
	return withoutFence(text), nil
}

var (
	errNotUTF8  = errors.New("invalid UTF-8: save the file with UTF-8 encoding")
	errZeroByte = errors.New("unexpected NUL byte: the file must be text in UTF-8 encoding")
)

func checkLine(line string) error {
	switch {
	case !utf8.ValidString(line):
		return errNotUTF8
	case strings.ContainsRune(line, 0):
		return errZeroByte
	}
	return nil
}

const fence = "```"

// utf16Order returns the byte order of UTF-16 text, or nil for any other encoding. All of
// Meridian's file formats start with an ASCII character, so without a byte order mark the position
// of the first zero byte gives the order.
func utf16Order(b []byte) binary.ByteOrder {
	switch {
	case len(b) < 2 || len(b)%2 != 0:
		return nil
	case b[0] == 0xff && b[1] == 0xfe, b[0] != 0 && b[1] == 0:
		return binary.LittleEndian
	case b[0] == 0xfe && b[1] == 0xff, b[0] == 0 && b[1] != 0:
		return binary.BigEndian
	}
	return nil
}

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
