package recording

import (
	"encoding/json"
	"os"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/internal/textfile"
)

// Resume prepares rec to continue the given parts. It makes rec remember their keys, and returns from where the
// Regions' logs can have writes that they do not account for, with times on the clock of rec.
//
// It reads each file up to its first damaged line. An earlier position only causes more marks.
func Resume(parts []File, rec *history.Recorder) history.Checkpoint {
	at := history.Checkpoint{Logs: map[string]history.LogPosition{}}
	for _, part := range parts {
		resumeAfter(part, rec, &at)
	}
	return at
}

// resumeAfter advances at to the end of one part. Unlike history.Read, it keeps no requests in memory.
func resumeAfter(part File, rec *history.Recorder, at *history.Checkpoint) {
	f, err := os.Open(part.Path)
	if err != nil {
		return
	}
	defer f.Close()
	offset := rec.Time(part.Header.Began)
	for text, err := range textfile.Lines(f, maxLine) {
		var line struct {
			history.Entry
			Checkpoint *history.Checkpoint `json:"checkpoint"`
		}
		if err != nil || json.Unmarshal([]byte(text), &line) != nil {
			return
		}
		rec.Remember(line.Entry)

		// Without an end, the last session token will do. Load adds a gap up to the next part, whose
		// gateway thus only has to find the writes that commit later, from its own time 0.
		if line.Session != "" {
			at.Logs[line.Region] = history.LogPosition{Token: line.Session}
		}
		if end := line.Checkpoint; end != nil {
			at.Requests = end.Requests
			for region, position := range end.Logs {
				position.Since = min(0, offset+position.Since)
				at.Logs[region] = position
			}
		}
	}
}
