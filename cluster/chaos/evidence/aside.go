package evidence

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/filestat"
)

// MoveAside saves the evidence of an earlier failure from a run that is about to write the given recording and
// report. A violation on real processes may never recur, and the first thing that people try is the same command.
func MoveAside(recording, report string, note func(format string, args ...any)) {
	files := earlierEvidence(recording, report)
	if len(files) == 0 {
		return
	}
	dir, err := createAsideDir(recording)
	if err != nil {
		note("warning: this run overwrites the evidence of an earlier one, which cannot be moved aside: %v", err)
		return
	}

	moved := 0
	for _, file := range files {
		if err := moveInto(dir, file); err != nil {
			note("warning: this run may overwrite a file of an earlier one, which cannot be moved aside: %v", err)
		} else {
			moved++
		}
	}
	if moved == 0 {
		_ = os.Remove(dir) // it does no harm if it stays
		return
	}
	note("moved the evidence of an earlier run to %s", dir)
}

// earlierEvidence returns the recording and the files beside it, if a failed run has left them. report is the file of
// --report, which a run that passes leaves too. It is therefore no sign of a failure, but goes with the other files.
func earlierEvidence(recording, report string) []string {
	if !filestat.IsRegular(recording) {
		return nil
	}
	var beside []string
	for _, suffix := range []string{logsSuffix, eventsSuffix, ReportSuffix} {
		file := recording + suffix
		if _, err := os.Stat(file); err == nil && !filestat.Same(file, report) {
			beside = append(beside, file)
		}
	}
	if len(beside) == 0 {
		return nil
	}
	isBeside := filestat.Same(filepath.Dir(report), filepath.Dir(recording))
	if isBeside && filestat.IsRegular(report) && !filestat.Same(report, recording) {
		beside = append(beside, report)
	}
	return slices.Insert(beside, 0, recording)
}

// createAsideDir creates the first of RECORDING.earlier-1, RECORDING.earlier-2 and so on that does not exist.
func createAsideDir(recording string) (string, error) {
	for n := 1; ; n++ {
		dir := fmt.Sprintf("%s.earlier-%d", recording, n)
		err := os.Mkdir(dir, 0o777)
		if !errors.Is(err, fs.ErrExist) {
			return dir, err
		}
	}
}

// moveInto moves a file or directory into dir. A symbolic link to a file stays, because it says where the user wants
// the new one, and its content is copied.
func moveInto(dir, file string) error {
	target := filepath.Join(dir, filepath.Base(file))
	if _, err := os.Readlink(file); err != nil || !filestat.IsRegular(file) {
		return os.Rename(file, target)
	}
	content, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return os.WriteFile(target, content, 0o600)
}
