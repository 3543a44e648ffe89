package audit

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/internal/fsync"
)

// suffix is the extension of audit files, which are named by an 8-digit number.
const suffix = ".jsonl"

func fileName(n uint64) string { return fmt.Sprintf("%08d%s", n, suffix) }

// fileNumbers returns the sorted numbers of the audit files in dir. A missing directory has none.
func fileNumbers(dir string) ([]uint64, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var found []uint64
	for _, e := range entries {
		digits, ok := strings.CutSuffix(e.Name(), suffix)
		n, err := strconv.ParseUint(digits, 10, 64)
		if ok && err == nil && e.Type().IsRegular() && e.Name() == fileName(n) {
			found = append(found, n)
		}
	}
	slices.Sort(found)
	return found, nil
}

// files is a Log's set of rotating files, with the newest open for appending.
type files struct {
	dir      string
	maxFiles int   // number of files to retain
	maxSize  int64 // size in bytes at which a file is rotated
	logger   *slog.Logger

	number  uint64
	file    *os.File
	size    int64
	end     chain     // hash chain tip of the records written so far
	lastAt  int64     // time of the last record that was found on disk, in Unix milliseconds; 0 if none
	openErr error     // error from the last attempt to open the file
	failed  bool      // the last write failed
	rotated *rotation // the latest rotation, until a record mentions it
}

// openFiles opens the newest audit file in c.Dir, creating the first one if needed.
func openFiles(c *Config) (*files, error) {
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return nil, err
	}
	existing, err := fileNumbers(c.Dir)
	if err != nil {
		return nil, err
	}
	f := &files{dir: c.Dir, maxFiles: c.MaxFiles, maxSize: c.MaxFileBytes, logger: c.Logger, number: 1}
	if len(existing) > 0 {
		f.number = existing[len(existing)-1]
	}
	f.chain()
	return f, f.openErr
}

// chain reopens the current file if needed and returns the hash chain tip that the next record must
// extend.
func (f *files) chain() chain {
	if f.file == nil {
		f.openErr = f.open()
		if f.openErr == nil {
			f.openErr = f.loadChain()
		}
	}
	return f.end
}

// loadChain recovers the hash chain tip from the newest files. The current one may have no intact record, after
// a rotation or a crash, and a power loss may leave many zeros after the last one.
func (f *files) loadChain() error {
	f.end = chain{}
	for n := f.number; n > 0 && n+2 > f.number; n-- {
		for _, limit := range []int64{2 * maxLine, math.MaxInt64} {
			lines, err := tail(filepath.Join(f.dir, fileName(n)), limit)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			f.loadLines(lines)
			if f.end.number > 0 {
				return nil
			}
		}
	}
	return nil
}

// loadLines sets the missing fields of the hash chain tip from lines, which end a file.
func (f *files) loadLines(lines [][]byte) {
	if len(lines) > 0 && f.end.last == [32]byte{} {
		f.end.last = sha256.Sum256(lines[len(lines)-1])
	}
	for i := len(lines) - 1; i >= 0 && f.end.number == 0; i-- {
		f.end.number = parseLink(lines[i]).Number
		if record, err := Parse(string(lines[i])); err == nil {
			f.lastAt = record.Event.Meridian.TimeMillis
		}
	}
}

// tail returns the complete lines in the last limit bytes of a file.
func tail(path string, limit int64) ([][]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	from := max(size-limit, 0)
	text := make([]byte, size-from)
	if _, err := f.ReadAt(text, from); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	lines := bytes.Split(text, []byte("\n"))
	lines = lines[:len(lines)-1] // drop the fragment after the last newline
	if from > 0 && len(lines) > 0 {
		lines = lines[1:]
	}
	return lines, nil
}

// open opens the current file for appending and terminates any line torn by a crash.
func (f *files) open() error {
	file, err := os.OpenFile(filepath.Join(f.dir, fileName(f.number)), os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	size, err := file.Seek(0, io.SeekEnd)
	if err == nil && size > 0 {
		last := make([]byte, 1)
		if _, err = file.ReadAt(last, size-1); err == nil && last[0] != '\n' {
			_, err = file.Write([]byte("\n"))
			size++
		}
	}
	if err != nil {
		file.Close()
		return err
	}
	f.file, f.size = file, size
	return nil
}

// write appends complete lines, in a new file if the current one is full. It advances the hash chain tip to end,
// and reports success.
func (f *files) write(lines []byte, end chain) bool {
	if err := f.rotate(int64(len(lines))); err != nil {
		return f.finishWrite(end, err)
	}
	return f.append(lines, end)
}

// append is like write, but always uses the current file, which must be open.
func (f *files) append(lines []byte, end chain) bool {
	n, err := f.file.Write(lines)
	f.size += int64(n)
	return f.finishWrite(end, err)
}

// finishWrite records the outcome of a write, and reports whether it succeeded.
func (f *files) finishWrite(end chain, err error) bool {
	if err != nil && !f.failed { // log only the first of consecutive failures
		f.logger.Error("cannot write the audit log; dropping and counting records", "dir", f.dir, "err", err)
	}
	if err != nil && f.file != nil { // reopening the file will terminate a partly written line
		f.file.Close()
		f.file = nil
	}
	if f.failed = err != nil; !f.failed {
		f.end = end
	}
	return !f.failed
}

// rotate starts a new file if writing that many more bytes would exceed the size limit, and then
// deletes all but the newest maxFiles files. If no file is open, it returns the error of the last
// attempt to open one.
func (f *files) rotate(more int64) error {
	if f.file == nil {
		return f.openErr
	}
	if f.size == 0 || f.size+more <= f.maxSize {
		return nil
	}
	if err := f.file.Sync(); err != nil {
		return err
	}
	f.file.Close()
	f.file = nil
	f.rotated = f.describeRotation()
	f.number++
	f.openErr = f.open()
	if f.openErr != nil {
		return f.openErr
	}
	if err := fsync.Dir(f.dir); err != nil { // syncing the new file does not make its name durable
		return err
	}
	existing, err := fileNumbers(f.dir)
	if err != nil {
		return err
	}
	for _, n := range existing[:max(len(existing)-f.maxFiles, 0)] {
		if err := os.Remove(filepath.Join(f.dir, fileName(n))); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (f *files) close() {
	if f.file != nil {
		f.file.Close()
	}
}
