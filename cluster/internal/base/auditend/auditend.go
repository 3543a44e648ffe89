// Package auditend records where an audit log ended when a recovery set it aside.
//
// Such a log may come from an older copy of its node. It then lacks records whose hashes other Regions hold, or has
// others under the same numbers. The operator has accepted that loss, so the recorded end takes the place of those
// hashes as the evidence of tampering.
package auditend

import (
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/meridian-kms/meridian/region/audit"
	"github.com/meridian-kms/meridian/region/layout"
)

const fileName = "recovered-at"

// Record notes the last record of the log in dir, which no process may be writing.
func Record(dir string) error {
	log, err := audit.CheckStopped(dir, nil)
	if err != nil {
		return err
	}
	return layout.WriteFile(filepath.Join(dir, fileName), audit.Head{Number: log.Last, Hash: log.LastHash}, 0o600)
}

// Read returns what [Record] has noted in dir. Without a readable note, ok is false.
func Read(dir string) (end audit.Head, ok bool) {
	text, err := os.ReadFile(filepath.Join(dir, fileName))
	if err != nil {
		return end, false
	}
	err = json.Unmarshal(text, &end)
	return end, err == nil
}
