package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/internal/escape"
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
		lines[i] = truncate(escape.Text(line), width) + "\x1b[K"
	}
	if page := "\x1b[H" + strings.Join(lines, "\r\n") + "\r\n\x1b[J"; page != s.drawn {
		s.drawn = page
		fmt.Fprint(s.out, page)
	}
}

// truncate shortens line to width runes, ending it with an ellipsis if it was longer.
func truncate(line string, width int) string {
	if utf8.RuneCountInString(line) > width {
		return string([]rune(line)[:max(width-1, 0)]) + "…"
	}
	return line
}

// fit truncates each line of list to the terminal's width. Output to a file or pipe is unchanged.
func (a *app) fit(list string) string {
	if _, ok := a.terminal(); !ok {
		return list
	}
	lines := strings.Split(list, "\n")
	for i, line := range lines {
		lines[i] = truncate(line, a.width(0))
	}
	return strings.Join(lines, "\n")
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

// watch polls the cluster's status every second and passes it to show, until ctx is canceled.
func (a *app) watch(ctx context.Context, c *client.Client, show func(*view.Status)) error {
	for {
		s, err := a.fetchStatus(ctx, c)
		if ctx.Err() != nil { // canceled during the poll, so the status is incomplete
			return nil
		}
		if _, gone := os.Stat(c.Dir.ClusterFile()); errors.Is(gone, fs.ErrNotExist) {
			return fmt.Errorf("%s is gone", c.Dir)
		}
		if err != nil {
			return err
		}
		show(&s)
		if client.Wait(ctx, time.Second) != nil {
			return nil
		}
	}
}

// fetchStatus returns the cluster's status, with the command prefix to use in suggested next steps.
func (a *app) fetchStatus(ctx context.Context, c *client.Client) (view.Status, error) {
	s, err := c.Status(ctx)
	s.Program = a.commandPrefix()
	return s, err
}

// commandPrefix returns the shell words that run this binary against this cluster, including --data
// if needed.
func (a *app) commandPrefix() string {
	if a.data == process.DefaultFolder {
		return a.executable()
	}
	return a.executable() + " --data " + view.Quoted(a.data)
}

// executable returns "meridian" if PATH resolves that name to this binary, and otherwise the
// binary's quoted path.
func (a *app) executable() string {
	const name = "meridian"
	self, err := os.Executable()
	if found, lookErr := exec.LookPath(name); err == nil && (lookErr != nil || !sameFile(found, self)) {
		return view.Quoted(self)
	}
	return name
}

// expandCommands rewrites the commands quoted in a message, such as `meridian heal`, with
// commandPrefix, so that the user can paste them into a shell.
func (a *app) expandCommands(text string) string {
	return quotedCommand.ReplaceAllStringFunc(text, func(c string) string {
		program := a.commandPrefix()
		if strings.Contains(c, "--data ") { // the command already names its own cluster
			program = a.executable()
		}
		return "`" + program + strings.TrimPrefix(c, "`meridian")
	})
}

// quotedCommand matches a meridian command in backquotes.
var quotedCommand = regexp.MustCompile("`meridian [^`]+`")

func sameFile(a, b string) bool {
	a, _ = filepath.EvalSymlinks(a)
	b, _ = filepath.EvalSymlinks(b)
	return a == b
}
