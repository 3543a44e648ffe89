package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"

	"golang.org/x/text/transform"
)

// Lines is the streaming form of [Decode], for files too large to hold in memory. It yields each line
// of UTF-8 or UTF-16 text as UTF-8, without its line ending. It removes a byte order mark and blanks
// out a Markdown code fence around the file. It stops after the first error, which refers to the next
// unread line. A line longer than maxLine bytes is an error.
func Lines(r io.Reader, maxLine int) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		s := bufio.NewScanner(NewReader(r))
		s.Buffer(nil, maxLine+len("\r\n"))
		s.Split(splitLines)
		tooLong := fmt.Errorf("the line is %w of %s: check that it is the right file, or remove the line",
			ErrTooLarge, formatSize(int64(maxLine)))
		var fences fenceRemover
		// After a read error the scanner returns the partial last line, which would hide the cause.
		for s.Scan() && s.Err() == nil {
			line := s.Text()
			err := checkLine(line)
			if len(line) > maxLine {
				err = tooLong
			}
			if err != nil {
				yield("", err)
				return
			}
			if !yield(fences.strip(line), nil) {
				return
			}
		}
		err := s.Err()
		if errors.Is(err, bufio.ErrTooLong) {
			err = tooLong
		}
		if err != nil {
			yield("", err)
		}
	}
}

// NewReader returns the UTF-8 or UTF-16 text of r as UTF-8, without a byte order mark.
func NewReader(r io.Reader) *bufio.Reader {
	return bufio.NewReader(transform.NewReader(r, newDecoder()))
}

// A fenceRemover blanks out the Markdown code fence around a file that was pasted from a web page.
type fenceRemover struct {
	started bool // a line that is not blank has been seen
	open    bool // the first such line was a fence, which has not been closed yet
}

// strip returns line, or "" if it opens or closes the fence.
func (f *fenceRemover) strip(line string) string {
	switch trimmed := strings.Trim(line, " "); {
	case !f.started && strings.HasPrefix(trimmed, fence):
		f.started = true
		f.open = true
		return ""
	case f.open && trimmed == fence:
		f.open = false
		return ""
	case trimmed != "":
		f.started = true
	}
	return line
}

// splitLines is a bufio.SplitFunc for lines that end in LF, CRLF or CR.
func splitLines(data []byte, atEOF bool) (advance int, line []byte, err error) {
	i := bytes.IndexAny(data, "\r\n")
	switch {
	case i < 0 && atEOF && len(data) > 0:
		return len(data), data, nil
	case i < 0, data[i] == '\r' && i == len(data)-1 && !atEOF: // an LF may follow
		return 0, nil, nil
	case bytes.HasPrefix(data[i:], []byte("\r\n")):
		return i + 2, data[:i], nil
	}
	return i + 1, data[:i], nil
}
