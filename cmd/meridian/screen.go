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

// screen shows a text that changes in a terminal, over what was there. What is written to it are notes: the last ones stand
// below the text. While it is closed, they go to stderr.
type screen struct {
	out, err io.Writer
	size     func() (width, height int)

	mu    sync.Mutex
	text  string // empty: closed
	notes []string
	drawn string
}

// screen returns the screen of stdout's terminal; nil: stdout is not a terminal.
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

// keptNotes is how many notes a screen shows.
const keptNotes = 5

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
	s.notes = s.notes[max(0, len(s.notes)-keptNotes):]
	s.draw()
	return len(note), nil
}

// show puts another text on the screen, and opens it first.
func (s *screen) show(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.text == "" {
		fmt.Fprint(s.out, "\x1b[?1049h") // what is there comes back at the end
	}
	s.text = text
	s.draw()
}

// draw writes what changed, so that a text that people select stays selected.
func (s *screen) draw() {
	width, height := s.size()
	lines := strings.Split(strings.TrimRight(s.text, "\n"), "\n")
	if len(s.notes) > 0 {
		lines = append(append(lines, ""), s.notes...)
	}
	if room := max(height-1, 2); len(lines) > room { // what is wrong, and what to do about it, stands at the end
		lines = append([]string{"…"}, lines[len(lines)-room+1:]...)
	}
	for i, line := range lines {
		lines[i] = cut(escape.Text(line), width) + "\x1b[K"
	}
	if page := "\x1b[H" + strings.Join(lines, "\r\n") + "\r\n\x1b[J"; page != s.drawn {
		s.drawn = page
		fmt.Fprint(s.out, page)
	}
}

// cut shortens a line that is wider than a terminal.
func cut(line string, width int) string {
	if utf8.RuneCountInString(line) > width {
		return string([]rune(line)[:max(width-1, 0)]) + "…"
	}
	return line
}

// fit cuts the lines of a list that a terminal would wrap. Files and pipes get them whole.
func (a *app) fit(list string) string {
	if _, ok := a.terminal(); !ok {
		return list
	}
	lines := strings.Split(list, "\n")
	for i, line := range lines {
		lines[i] = cut(line, a.width(0))
	}
	return strings.Join(lines, "\n")
}

// close brings back what the terminal showed before.
func (s *screen) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.text != "" {
		fmt.Fprint(s.out, "\x1b[?1049l")
	}
	s.text, s.drawn = "", ""
}

// watch shows the status every second until ctx ends.
func (a *app) watch(ctx context.Context, c *client.Client, show func(*view.Status)) error {
	for {
		s, err := a.ask(ctx, c)
		if ctx.Err() != nil { // it ended while nodes were being asked, so the answer is incomplete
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

// ask asks for a cluster's status.
func (a *app) ask(ctx context.Context, c *client.Client) (view.Status, error) {
	s, err := c.Status(ctx)
	s.Program = a.program()
	return s, err
}

// program returns the command that runs this program for this cluster, ready to be typed.
func (a *app) program() string {
	if a.data == process.DefaultFolder {
		return a.self()
	}
	return a.self() + " --data " + view.Quoted(a.data)
}

// self is the name of this program, or its path if the name does not lead to it.
func (a *app) self() string {
	const name = "meridian"
	self, err := os.Executable()
	if found, lost := exec.LookPath(name); err == nil && (lost != nil || !sameFile(found, self)) {
		return view.Quoted(self)
	}
	return name
}

// typed has a text's commands, such as `meridian heal`, as they are to be typed for this cluster.
func (a *app) typed(text string) string {
	return command.ReplaceAllStringFunc(text, func(c string) string {
		program := a.program()
		if strings.Contains(c, "--data ") { // it is for another cluster
			program = a.self()
		}
		return "`" + program + strings.TrimPrefix(c, "`meridian")
	})
}

// command is one of this program's in a text for people.
var command = regexp.MustCompile("`meridian [^`]+`")

func sameFile(a, b string) bool {
	a, _ = filepath.EvalSymlinks(a)
	b, _ = filepath.EvalSymlinks(b)
	return a == b
}
