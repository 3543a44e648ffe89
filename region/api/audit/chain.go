package audit

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"iter"
	"math"
	"os"
	"path/filepath"
)

// chain is the tip of the audit log's hash chain. Each record carries a sequence number and the
// SHA-256 of the previous line, so later records reveal an edited, dropped or reordered one.
type chain struct {
	number uint64   // sequence number of the last record
	last   [32]byte // SHA-256 of the last line, without its newline
}

// next returns the hash chain extended by line. The line may be an incomplete record left by a
// crash.
func (c chain) next(line []byte) chain {
	if n := parseLink(line).Number; n > 0 {
		c.number = n
	}
	c.last = sha256.Sum256(line)
	return c
}

// previous returns the hex-encoded hash of the last line, or "" if the log is empty.
func (c *chain) previous() string {
	if c.last == [32]byte{} {
		return ""
	}
	return hex.EncodeToString(c.last[:])
}

// A Head identifies the last record of an audit log at some time. Other nodes store heads so that a
// rewritten log can be detected.
type Head struct {
	Number uint64 `json:"number"`
	Hash   string `json:"hash"` // hex-encoded SHA-256 of the record's line
}

// OwnerFile names the file in a former node's audit log that holds the ID of that node, under which other
// nodes stored the log's heads. If the log is a download from another machine, which may lack the newest
// records, a space and the number of its last record follow. The file is absent if the node was unknown.
const OwnerFile = "node-id"

// CheckResult is the result of verifying an audit log with [Check].
type CheckResult struct {
	First, Last uint64 // range of sequence numbers found; 0 if the log is empty
	LastHash    string // of record Last, as in a [Head]
	Problems    []string
	Lost        []string // holes that a power loss left, which are not problems
}

// maxProblems limits the number of problems that Check reports for one log.
const maxProblems = 20

// Check verifies the hash chain of the audit log in dir, in which each record holds its sequence number
// and the hash of the previous line. It reports edited, dropped or reordered records, and oldest records
// that rotation did not delete. To detect truncation or a complete rewrite, it also compares the log with
// heads: the numbers and hashes of records that were once the last, which other nodes stored. Findings go
// in Problems; err is only for I/O failures.
func Check(dir string, heads []Head) (c CheckResult, err error) { return check(dir, heads, false) }

// CheckStopped is like [Check], for a log that no process is writing. If the last one crashed, it also accepts
// holes in that process's part of the newest file, which no AuditLogInterrupted record describes yet.
func CheckStopped(dir string, heads []Head) (CheckResult, error) {
	return check(dir, heads, IsOpen(dir))
}

func check(dir string, heads []Head, crashed bool) (c CheckResult, err error) {
	existing, err := fileNumbers(dir)
	if err != nil {
		return c, err
	}
	v := chainVerifier{headHashes: map[uint64]string{}, keptFiles: DefaultMaxFiles}
	for _, h := range heads {
		if other, twice := v.headHashes[h.Number]; twice && other != h.Hash {
			v.problem("other nodes hold conflicting hashes for record %d", h.Number)
		}
		v.headHashes[h.Number] = h.Hash
	}
	for i, n := range existing {
		if i > 0 && n != existing[i-1]+1 { // the files are numbered consecutively
			v.problem("audit file %s is missing", fileName(n-1))
			v.havePrevious = false
		}
		err := v.checkFile(dir, n)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // rotation may delete the oldest file concurrently
			return v.result, err
		}
		if crashed && i == len(existing)-1 {
			v.closeHoles(math.MaxUint64, syncedAtOpen(dir))
		}
		v.rejectHoles()
	}
	v.checkOldestFile(existing)
	v.result.Last = v.tip.number // of the last record read
	for _, h := range heads {
		if h.Number > v.result.Last {
			v.problem("record %d is missing although other nodes stored its hash: the log was truncated", h.Number)
			break
		}
	}
	return v.result, nil
}

// A chainVerifier checks the lines of an audit log, in order.
type chainVerifier struct {
	headHashes   map[uint64]string // the hashes that other nodes stored, by record number
	tip          chain             // the last sequence number and line hash so far
	havePrevious bool              // tip is the hash of the line directly before the next one
	file         uint64            // the file that is being read
	oldestFile   uint64            // the first file that could be read
	keptFiles    int               // the number of files that rotation retains
	fileHash     hash.Hash         // of the current file's lines so far
	sawZeros     bool              // a line since the last numbered record has zero bytes
	holes        []hole            // those of the current file that no power loss explains so far
	result       CheckResult
}

// problem adds a finding to the result, up to maxProblems.
func (v *chainVerifier) problem(format string, args ...any) {
	if len(v.result.Problems) < maxProblems {
		v.result.Problems = append(v.result.Problems, fmt.Sprintf(format, args...))
	}
}

// checkFile verifies the lines of audit file number n.
func (v *chainVerifier) checkFile(dir string, n uint64) error {
	v.file = n
	v.fileHash = sha256.New()
	for line, err := range linesIn(filepath.Join(dir, fileName(n))) {
		if err != nil {
			return err
		}
		v.checkLine(line)
		v.fileHash.Write(line)
		v.fileHash.Write([]byte("\n"))
	}
	if v.oldestFile == 0 {
		v.oldestFile = n
	}
	return nil
}

// checkOldestFile reports a deleted oldest file. Rotation deletes none until the log has too many.
func (v *chainVerifier) checkOldestFile(existing []uint64) {
	if len(existing) == 0 || existing[0] <= 1 {
		return
	}
	oldest, newest := existing[0], existing[len(existing)-1]
	if newest-oldest+1 < uint64(v.keptFiles) {
		v.problem("audit file %s is missing, although the newest %d files are kept", fileName(oldest-1), v.keptFiles)
	}
}

// checkFirstRecord verifies the first numbered record that the log still has.
func (v *chainVerifier) checkFirstRecord(record link) {
	v.result.First = record.Number
	switch {
	case v.file > 1 && v.oldestFile != 1: // a later record says where the oldest file began; see checkRotation
	case record.Number > 1:
		v.brokenLink(record.Number, "the oldest records are missing: the log begins with record %d", record.Number)
	case !v.havePrevious && record.Previous != "":
		v.problem("the lines before record 1 are missing")
	}
}

// checkRotation verifies that the oldest file still begins where it did when it was closed.
func (v *chainVerifier) checkRotation(r *rotation) {
	v.keptFiles = r.Kept
	if r.File > 1 && r.File == v.oldestFile && r.First < v.result.First {
		v.problem("the oldest records are missing: the log begins with record %d instead of %d",
			v.result.First, r.First)
	}
}

// checkLine verifies that the next line of the audit log has the next sequence number and holds the hash of the
// line before it. If another node stored a hash for that number, the line must match it too.
func (v *chainVerifier) checkLine(line []byte) {
	record := parseLink(line)
	number := record.Number
	numbered := number > 0
	chainStarted := v.tip.number > 0 // an earlier line had a number
	switch {
	case !numbered && chainStarted && json.Valid(line):
		v.problem("a record after record %d has no sequence number", v.tip.number)
	case !numbered: // cut off by a crash, or older than the chain; the next record's hash covers it
	case chainStarted && number != v.tip.number+1:
		v.brokenLink(number, "record %d follows record %d", number, v.tip.number)
	case v.havePrevious && record.Previous != v.tip.previous():
		v.brokenLink(number, "hash chain is broken at record %d: the previous line was edited or removed", number)
	}
	if numbered && !chainStarted {
		v.checkFirstRecord(record)
	}
	if record.Rotation != nil {
		v.checkRotation(record.Rotation)
	}
	if len(v.holes) > 0 && numbered {
		if synced, ok := v.vouchesForFile(line); ok {
			v.closeHoles(number, synced)
		}
	}
	v.sawZeros = !numbered && (v.sawZeros || hasZeros(line))
	v.tip = v.tip.next(line) // tip.last is now the hash of this line
	v.havePrevious = true
	if numbered {
		v.result.LastHash = hex.EncodeToString(v.tip.last[:])
	}
	storedHash, isHead := v.headHashes[number]
	if isHead && numbered && storedHash != v.result.LastHash {
		v.problem("record %d does not match the hash stored by other nodes", number)
	}
}

// linesIn yields every line of a file, without its newline. It skips an unterminated last line.
func linesIn(path string) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		f, err := os.Open(path)
		if err != nil {
			yield(nil, err)
			return
		}
		defer f.Close()
		in := bufio.NewReaderSize(f, 64<<10)
		for {
			line, err := in.ReadBytes('\n')
			if errors.Is(err, io.EOF) {
				return
			}
			if !yield(bytes.TrimSuffix(line, []byte("\n")), err) || err != nil {
				return
			}
		}
	}
}
