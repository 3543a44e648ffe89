package view

import (
	"strings"
)

// inherited returns the notices about backups that do not expire. It urges no prune, because keeping them is safe.
func (s *Status) inherited() (notices []string) {
	if s.InheritedBackups == 0 {
		return nil
	}
	notices = append(notices, Count(s.InheritedBackups, "backup")+" from before a restore, copy or upgrade "+
		"will not expire; see docs/backup.md#who-may-change-a-file")
	adopt := "`" + s.program() + " backup adopt` lets the backups expire"
	switch s.Adoptable {
	case "copy":
		notices = append(notices, "this data directory was copied or moved; if the original is gone for good, "+adopt)
	case "location":
		notices = append(notices, "the backup locations changed; unless a clone of this machine needs them, "+adopt)
	}
	return notices
}

// BackupWarnings describes the backups that may not restore, and the key rings that are not protected.
func (s *Status) BackupWarnings() (warnings []string) {
	fix := "`" + s.program() + " backup --to PLACE --keyring DIRECTORY`"
	if s.BackupCatalogError != "" {
		warnings = append(warnings, "the list of backups cannot be read: "+s.BackupCatalogError+
			". Repair the file, or move it aside and run "+fix+" for each key ring directory")
	}
	if len(s.UnsavedKeyRings) > 0 && !s.ScheduleLacksKeyRing { // otherwise it is advice
		warnings = append(warnings, "no saved key ring is known for "+strings.Join(s.UnsavedKeyRings, ", ")+
			", and a backup cannot be restored without one: run "+fix+", or give the schedule --backup-keyring")
	}
	for _, dir := range s.MissingKeyRings {
		warnings = append(warnings, "key rings that were saved in "+dir+" are missing: mount its disk, and back up "+
			"again. If they are gone for good, back up with --keyring, and delete any MISSING.txt there")
	}
	if s.UnlockedKeyRings > 0 {
		warnings = append(warnings, "--root-key does not protect "+Count(s.UnlockedKeyRings, "saved key ring")+
			" from before it was set. Back up again, and then see `"+s.program()+" backup prune`")
	}
	return warnings
}
