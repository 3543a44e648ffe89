package audit

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// A power loss can leave a hole in the newest audit file: unsynced sectors that read as zeros, followed by later
// records that did reach the disk. A hole breaks the hash chain, as an edit does.
//
// A node that finds zeros after a crash therefore puts the hash of the whole file in its AuditLogInterrupted
// record. That record vouches for the file as the node found it, and takes the place of the broken link: a later
// change to any part of the file, or a new hole, no longer matches it.
//
// A power loss cannot damage what was on disk before the crashed process started, so the record also names the last
// record of that part. A hole in it remains a finding.

// Fields of that record's serviceEventDetails.
const (
	damagedFileField = "damagedFileSha256"
	syncedField      = "lastSyncedRecord"
)

func hasZeros(text []byte) bool { return bytes.IndexByte(text, 0) >= 0 }

// describeDamage returns the serviceEventDetails of an AuditLogInterrupted record that is about to be appended
// to the current file, or nil if that file has no hole. The records up to number synced were on disk.
func (f *files) describeDamage(synced uint64) ([]byte, error) {
	text, err := os.ReadFile(filepath.Join(f.dir, fileName(f.number)))
	if err != nil || !hasZeros(text) {
		return nil, err
	}
	sum := sha256.Sum256(text)
	var details object
	details.beginUnnamed()
	details.text(damagedFileField, hex.EncodeToString(sum[:]))
	details.text(syncedField, strconv.FormatUint(synced, 10))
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

// vouchesForFile reports whether line is a record with the hash of the lines before it in its file. If so, it
// also returns the number of the last record that is known to have been on disk before the crash.
func (v *chainVerifier) vouchesForFile(line []byte) (synced uint64, ok bool) {
	if !bytes.Contains(line, []byte(damagedFileField)) {
		return 0, false
	}
	var record struct {
		Details map[string]string `json:"serviceEventDetails"`
	}
	if json.Unmarshal(line, &record) != nil {
		return 0, false
	}
	synced, _ = strconv.ParseUint(record.Details[syncedField], 10, 64) // older releases omit the field
	return synced, record.Details[damagedFileField] == hex.EncodeToString(v.fileHash.Sum(nil))
}

// closeHoles attributes the holes so far to a power loss that happened before record number restart was written.
// It rejects a hole in the records that were on disk by then: those up to number synced, and those up to a head,
// because other nodes only receive synced heads.
func (v *chainVerifier) closeHoles(restart, synced uint64) {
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
