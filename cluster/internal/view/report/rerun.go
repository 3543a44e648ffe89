package report

import (
	"strconv"

	"github.com/meridian-kms/meridian/internal/shellquote"
)

// A Rerun is a command line of `meridian chaos` that lacks only its seed.
type Rerun struct {
	Input        string // a command and a pipe that supply the schedule, or ""
	Program      string // quoted
	Flags        []string
	SeedFromFile bool // a file supplies the seed
}

// Command returns the shell command that runs the seed again.
func (r Rerun) Command(seed uint64) string {
	words := []string{"chaos"}
	if !r.SeedFromFile {
		words = append(words, "--seed", strconv.FormatUint(seed, 10))
	}
	return r.Input + r.Program + " " + shellquote.Join(append(words, r.Flags...)...)
}

// Line returns the command as a summary shows it.
func (r Rerun) Line(seed uint64) string { return "rerun: " + r.Command(seed) }
