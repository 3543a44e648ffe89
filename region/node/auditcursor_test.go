package node

import (
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/region/api/audit"
)

// TestAuditCursorWaitsForItsEvents checks that a crash cannot lose an event that the saved cursor has passed.
func TestAuditCursorWaitsForItsEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		log, err := audit.Open(audit.Config{Dir: dir, NewID: uuid.NewString})
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		n := &auditor{log: log}
		log.RecordEvent(audit.Event{Name: "RotateKey"})
		cursor := &auditCursor{path: filepath.Join(dir, "position"), next: 8, unflushed: true}
		n.saveAuditCursor(cursor)
		if saved, synced := readCursor(cursor.path), log.Head().Number; saved != 7 || synced != 1 {
			t.Errorf("the cursor is at record %d and %d audit records are synced, want 7 and 1", saved, synced)
		}
	})
}
