package audit

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

// A power loss can leave a hole in the newest audit file: unsynced sectors that read as zeros, followed by later
// records that did reach the disk. A hole breaks the hash chain, as an edit does.
//
// A node that finds zeros after a crash therefore puts the hash of the whole file in its AuditLogInterrupted
// record. That record vouches for the file as the node found it, and takes the place of the broken link: a later
// change to any part of the file, or a new hole, no longer matches it.

// damagedFileField is the field of serviceEventDetails that holds the hash.
const damagedFileField = "damagedFileSha256"

func hasZeros(text []byte) bool { return bytes.IndexByte(text, 0) >= 0 }

// describeDamage returns the serviceEventDetails of an AuditLogInterrupted record that is about to be appended
// to the current file, or nil if that file has no hole.
func (f *files) describeDamage() ([]byte, error) {
	text, err := os.ReadFile(filepath.Join(f.dir, fileName(f.number)))
	if err != nil || !hasZeros(text) {
		return nil, err
	}
	sum := sha256.Sum256(text)
	var details object
	details.beginUnnamed()
	details.text(damagedFileField, hex.EncodeToString(sum[:]))
	details.end()
	return details.b, nil
}

// A hole is a break in the hash chain at a line with zeros.
type hole struct {
	after, before uint64 // the numbers of the intact records around it; after is 0 at the start of the log
	problem       string // the finding, unless a power loss explains the hole
}

// brokenLink reports that record number does not follow from the lines before it. If one of them has zeros,
// the finding is held back until closeHoles or the end of the file.
func (v *chainVerifier) brokenLink(number uint64, format string, args ...any) {
	if !v.sawZeros {
		v.problem(format, args...)
		return
	}
	v.holes = append(v.holes, hole{after: v.tip.number, before: number, problem: fmt.Sprintf(format, args...)})
}

// vouchesForFile reports whether line is a record with the hash of the lines before it in its file.
func (v *chainVerifier) vouchesForFile(line []byte) bool {
	if !bytes.Contains(line, []byte(damagedFileField)) {
		return false
	}
	var record struct {
		Details map[string]string `json:"serviceEventDetails"`
	}
	if json.Unmarshal(line, &record) != nil {
		return false
	}
	return record.Details[damagedFileField] == hex.EncodeToString(v.fileHash.Sum(nil))
}

// closeHoles attributes the holes so far to a power loss that happened before record number restart was written.
// It rejects a hole that is known to have been synced by then, because other nodes only receive synced heads.
func (v *chainVerifier) closeHoles(restart uint64) {
	var synced uint64
	for number := range v.headHashes {
		if number < restart {
			synced = max(synced, number)
		}
	}
	for _, h := range v.holes {
		switch {
		case synced > h.after:
			v.problem("%s", h.problem)
		case len(v.result.Lost) < maxProblems:
			v.result.Lost = append(v.result.Lost,
				fmt.Sprintf("a power loss destroyed the records after %d and before %d", h.after, h.before))
		}
	}
	v.holes = nil
}

// rejectHoles reports the holes that no power loss explains.
func (v *chainVerifier) rejectHoles() {
	for _, h := range v.holes {
		v.problem("%s", h.problem)
	}
	v.holes = nil
}
