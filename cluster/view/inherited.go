package view

import "strings"

// inherited returns the notice about files that only the operator can expire or shred, if any.
func (s *Status) inherited() []string {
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
	subject := strings.Join(files, " and ")
	adopt := "`" + s.program() + " backup adopt`"
	prune := "`" + s.program() + " backup prune`"
	switch {
	case s.InheritedBecause != "":
		notice := subject + " may still recover deleted keys. Another copy of this data directory may need the " +
			"key rings, because " + s.InheritedBecause + "; unless it does, see " + prune
		if s.Adoptable != "" {
			notice += ". If the original is gone for good, " + adopt + " takes over the other files"
		}
		return []string{notice}
	case s.Adoptable == "":
		return []string{subject + " from before a restore, recovery or upgrade may still recover deleted keys; " +
			"unless another cluster still needs them, see " + prune}
	case s.Adoptable == "copy":
		return []string{subject + " from before this data directory was copied or moved may still recover " +
			"deleted keys; if the original is gone for good, " + adopt + " takes them over"}
	}
	return []string{subject + " from before the backup locations changed may still recover deleted keys; " +
		"unless a clone of this machine still needs them, " + adopt + " takes them over, or see " + prune}
}

// adopted returns the notice about adopted key rings, if any.
func (s *Status) adopted() []string {
	if s.AdoptedKeyRings == 0 {
		return nil
	}
	return []string{Count(s.AdoptedKeyRings, "saved key ring") + ", shredded only for the keys that each lists. " +
		"Later keys, and those that were already due for deletion, stay recoverable there until the key ring " +
		"expires or you run `" + s.program() + " backup prune`"}
}
