package audit

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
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
	if n, _ := parseLink(line); n > 0 {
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

// parseLink returns a record's sequence number and the hash of its predecessor. The number is 0 if
// line is not a record or predates hash chaining.
func parseLink(line []byte) (number uint64, previous string) {
	var r struct {
		Meridian struct {
			Number   uint64 `json:"number"`
			Previous string `json:"previous"`
		} `json:"meridian"`
	}
	if json.Unmarshal(line, &r) != nil {
		return 0, ""
	}
	return r.Meridian.Number, r.Meridian.Previous
}

// A Head identifies the last record of an audit log at some time. Other nodes store heads so that a
// rewritten log can be detected.
type Head struct {
	Number uint64 `json:"number"`
	Hash   string `json:"hash"` // hex-encoded SHA-256 of the record's line
}

// CheckResult is the result of verifying an audit log with [Check].
type CheckResult struct {
	First, Last uint64 // range of sequence numbers found; 0 if the log is empty
	Problems    []string
}

// maxProblems limits the number of problems that Check reports for one log.
const maxProblems = 20

// Check verifies the hash chain of the audit log in dir, in which each record holds its sequence number
// and the hash of the previous line. It reports edited, dropped or reordered records. To detect truncation
// or a complete rewrite, it also compares the log with heads: the numbers and hashes of records that were
// once the last, which other nodes stored. Findings go in c.Problems; err is only for I/O failures.
func Check(dir string, heads []Head) (c CheckResult, err error) {
	existing, err := fileNumbers(dir)
	if err != nil {
		return c, err
	}
	problem := func(format string, args ...any) {
		if len(c.Problems) < maxProblems {
			c.Problems = append(c.Problems, fmt.Sprintf(format, args...))
		}
	}
	headHashes := map[uint64]string{}
	for _, h := range heads {
		if other, twice := headHashes[h.Number]; twice && other != h.Hash {
			problem("other nodes hold conflicting hashes for record %d", h.Number)
		}
		headHashes[h.Number] = h.Hash
	}
	var tip chain     // the last sequence number and line hash so far
	havePrev := false // whether the previous line is available for comparison
	for i, n := range existing {
		if i > 0 && n != existing[i-1]+1 {
			problem("audit file %s is missing", fileName(n-1))
			havePrev = false
		}
		err := eachLine(filepath.Join(dir, fileName(n)), func(line []byte) {
			number, previous := parseLink(line)
			switch {
			case number == 0 && tip.number > 0 && json.Valid(line):
				problem("a record after record %d has no sequence number", tip.number)
			case number == 0: // cut off by a crash, or older than the chain; the next record's hash covers it
			case tip.number > 0 && number != tip.number+1:
				problem("record %d follows record %d", number, tip.number)
			case havePrev && previous != tip.previous():
				problem("hash chain is broken at record %d: the previous line was edited or removed", number)
			}
			if c.First == 0 {
				c.First = number
			}
			tip, havePrev = tip.next(line), true
			if hash, ok := headHashes[number]; ok && number > 0 && hash != hex.EncodeToString(tip.last[:]) {
				problem("record %d does not match the hash stored by other nodes", number)
			}
		})
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // rotation may delete the oldest file concurrently
			return c, err
		}
	}
	c.Last = tip.number
	for _, h := range heads {
		if h.Number > c.Last {
			problem("record %d is missing although other nodes stored its hash: the log was truncated", h.Number)
			break
		}
	}
	return c, nil
}

// eachLine calls each for every line of a file, without its newline. It skips an unterminated last
// line.
func eachLine(path string, each func(line []byte)) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	for in := bufio.NewReaderSize(f, 64<<10); ; {
		line, err := in.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		each(bytes.TrimSuffix(line, []byte("\n")))
	}
}
