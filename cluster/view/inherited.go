package view

import (
	"fmt"
	"strings"
)

// maxListedRings is the number of inherited key rings that the text names. JSON output lists all of them.
const maxListedRings = 5

// inherited returns the notices about files that only the operator can expire or shred.
func (s *Status) inherited() (notices []string) {
	var files []string
	if s.InheritedBackups > 0 {
		files = append(files, Count(s.InheritedBackups, "backup"))
	}
	if s.InheritedKeyRings > 0 {
		files = append(files, Count(s.InheritedKeyRings, "saved key ring"))
	}
	if len(files) == 0 {
		return nil
	}
	notices = append(notices, fmt.Sprintf("%s from before a restore, recovery, copy or upgrade may still recover "+
		"deleted keys, even keys that are created later; unless another cluster still needs them, "+
		"see `%s backup prune` and confirm with --accept-data-loss", strings.Join(files, " and "), s.program()))
	for i, path := range s.InheritedKeyRingPaths {
		if i == maxListedRings {
			notices = append(notices, fmt.Sprintf("and %d more; see -o json", len(s.InheritedKeyRingPaths)-i))
			break
		}
		if i == 0 {
			path = s.InheritedBecause // starts with the path
		}
		notices = append(notices, path)
	}
	if s.UnlockedKeyRings > 0 {
		notices = append(notices, "--root-key does not protect "+Count(s.UnlockedKeyRings, "inherited key ring")+
			", and any one of them opens every sealed backup of its Region")
	}
	adopt := "`" + s.program() + " backup adopt` lets the backups expire"
	switch s.Adoptable {
	case "copy":
		notices = append(notices, "this data directory was copied or moved; if the original is gone for good, "+adopt)
	case "location":
		notices = append(notices, "the backup locations changed; unless a clone of this machine needs them, "+adopt)
	}
	return notices
}

// BackupWarnings describes the backups that may not restore, and those that keep deleted keys.
func (s *Status) BackupWarnings() (warnings []string) {
	remedy := "`" + s.program() + " backup --to PLACE --keyring DIRECTORY`"
	if s.BackupCatalogError != "" {
		warnings = append(warnings, "the list of backups cannot be read: "+s.BackupCatalogError+
			". Repair the file, or move it aside and run "+remedy+" for each key ring directory")
	}
	if len(s.UnsavedKeyRings) > 0 {
		warnings = append(warnings, "no saved key ring is known for "+strings.Join(s.UnsavedKeyRings, ", ")+
			", and a backup cannot be restored without one: run "+remedy+", or give the schedule --backup-keyring")
	}
	for _, dir := range s.MissingKeyRings {
		warnings = append(warnings, "key rings that were saved in "+dir+" are missing: mount its disk, and back up "+
			"again. If they are gone for good, back up with --keyring, and delete any MISSING.txt there")
	}
	if s.SealedBackups > 0 {
		warnings = append(warnings, Count(s.SealedBackups, "sealed backup")+" will keep deleted keys until removed; "+
			"after "+remedy+", new ones are not sealed")
	}
	return warnings
}
