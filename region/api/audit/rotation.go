package audit

import (
	"encoding/json"
	"path/filepath"
)

// A rotation describes an audit file that was closed because it was full. One record of a later file
// carries it as meridian.rotation. Once the files before it are deleted, no hash covers the start of the
// closed file, so only this shows whether its first records were removed.
type rotation struct {
	File  uint64 `json:"file"`
	First uint64 `json:"first"` // sequence number of the file's first record
	Kept  int    `json:"kept"`  // number of files that the log retains
}

func (r *rotation) appendTo(o *object) {
	o.begin("rotation")
	o.number("file", int64(r.File))
	o.number("first", int64(r.First))
	o.number("kept", int64(r.Kept))
	o.end()
}

// A link holds the fields of a record that make the log tamper-evident.
type link struct {
	Number   uint64    `json:"number"` // 0 if the line is not a record, or predates hash chaining
	Previous string    `json:"previous"`
	Rotation *rotation `json:"rotation"`
}

func parseLink(line []byte) link {
	var record struct {
		Meridian link `json:"meridian"`
	}
	if json.Unmarshal(line, &record) != nil {
		return link{}
	}
	return record.Meridian
}

// describeRotation returns the rotation of the current file, or nil if the file has no numbered record or
// cannot be read.
func (f *files) describeRotation() *rotation {
	for line, err := range linesIn(filepath.Join(f.dir, fileName(f.number))) {
		if err != nil {
			return nil
		}
		if first := parseLink(line).Number; first > 0 {
			return &rotation{File: f.number, First: first, Kept: f.maxFiles}
		}
	}
	return nil
}

// takeRotation returns the latest rotation, unless it has returned that one before.
func (f *files) takeRotation() *rotation {
	rotated := f.rotated
	f.rotated = nil
	return rotated
}
