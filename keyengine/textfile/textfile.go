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

// Decode returns the text of a file in UTF-8, with the line ends of Unix. Its error names the line that is no text.
func Decode(b []byte) (string, error) {
	text := string(bytes.TrimPrefix(b, []byte("\ufeff")))
	if order := orderOf(b); order != nil {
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
	errNotUTF8  = errors.New("a letter is not in UTF-8: save the file with the encoding UTF-8")
	errZeroByte = errors.New("a zero byte: this is no text file; save it with the encoding UTF-8")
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

// orderOf returns the byte order of a text in UTF-16; nil: it is in another encoding. A text of this project's formats begins with a
// letter of ASCII, so its first zero tells the order where no mark does.
func orderOf(b []byte) binary.ByteOrder {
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

// withoutFence empties the lines of the code fence that a text stands in, as in Markdown.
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

// IsNoBreak says whether a letter is a space that holds words together. Word processors and web pages put it where people type a space.
func IsNoBreak(r rune) bool { return r == '\u00a0' || r == '\u202f' || r == '\u2007' }

// Spaced makes plain spaces of the tabs and no-break spaces in a line, but for those in quotation marks.
func Spaced(line string) string {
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
