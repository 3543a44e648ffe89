package cli

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"golang.org/x/term"

	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/internal/truncate"
)

// screen is a full-screen terminal view that is redrawn in place, like watch(1). It is also an
// io.Writer for progress messages: the latest ones appear below the text while the screen is open,
// and they go to stderr while it is closed.
type screen struct {
	out, err io.Writer
	size     func() (width, height int)

	mu    sync.Mutex
	text  string // empty while the screen is closed
	notes []string
	drawn string
}

// screen returns a screen for stdout, or nil if stdout is not a capable terminal or -o json is set.
func (a *app) screen() *screen {
	fd, ok := a.terminal()
	if !ok || a.json || a.env("TERM") == "dumb" {
		return nil
	}
	return &screen{out: a.rawOut, err: a.err, size: func() (int, int) {
		width, height, err := term.GetSize(fd)
		if err != nil {
			return 80, 24
		}
		return width, height
	}}
}

// maxNotes is the number of recent progress messages that a screen shows.
const maxNotes = 5

// Write implements io.Writer.
func (s *screen) Write(note []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.text == "" {
		return s.err.Write(note)
	}
	for line := range strings.Lines(string(note)) {
		s.notes = append(s.notes, time.Now().Format(time.TimeOnly)+"  "+strings.TrimRight(line, "\n"))
	}
	s.notes = s.notes[max(0, len(s.notes)-maxNotes):]
	s.draw()
	return len(note), nil
}

// show replaces the screen's text, opening the screen if necessary.
func (s *screen) show(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.text == "" {
		fmt.Fprint(s.out, "\x1b[?1049h") // switch to the alternate screen buffer
	}
	s.text = text
	s.draw()
}

// draw repaints the screen only if its content changed, so that the user's text selection survives.
// The caller must hold s.mu.
func (s *screen) draw() {
	width, height := s.size()
	lines := strings.Split(strings.TrimRight(s.text, "\n"), "\n")
	if len(s.notes) > 0 {
		lines = append(append(lines, ""), s.notes...)
	}
	if maxLines := max(height-1, 2); len(lines) > maxLines { // keep the last lines, which list problems and next steps
		lines = append([]string{"…"}, lines[len(lines)-maxLines+1:]...)
	}
	for i, line := range lines {
		lines[i] = truncate.Columns(escape.Text(line), width) + "\x1b[K"
	}
	if page := "\x1b[H" + strings.Join(lines, "\r\n") + "\r\n\x1b[J"; page != s.drawn {
		s.drawn = page
		fmt.Fprint(s.out, page)
	}
}

// close leaves the alternate screen buffer, restoring the terminal's previous content.
func (s *screen) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.text != "" {
		fmt.Fprint(s.out, "\x1b[?1049l")
	}
	s.text, s.drawn = "", ""
}
