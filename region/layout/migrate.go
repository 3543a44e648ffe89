package layout

import (
	"fmt"
	"os"
)

// MigrateText adds a byte order mark to the directory's copies of a user's files that are in UTF-16 without one.
// Releases up to 1.10.0 accepted such files, and stored them byte for byte.
func (d Dir) MigrateText() error {
	copies := []string{
		d.IdentityFile(), LastIdentity(d.IdentityFile()), d.ThrottleFile(), d.AttestationRoots(), d.StartRules(),
	}
	for _, path := range copies {
		mark := missingMark(path)
		if mark == "" {
			continue
		}
		text, err := os.ReadFile(path)
		if err == nil && markFor(text) == mark { // another node may have just converted it
			err = WriteText(path, append([]byte(mark), text...), 0o600)
		}
		if err != nil {
			return fmt.Errorf("add a byte order mark to %s: %w", path, err)
		}
	}
	return nil
}

// missingMark returns the byte order mark that a file lacks, if any. An unreadable file is left to its reader to report.
func missingMark(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	head := make([]byte, 2)
	n, _ := f.Read(head)
	return markFor(head[:n])
}

// markFor returns the byte order mark for text whose first character is ASCII in UTF-16, and otherwise "".
func markFor(text []byte) string {
	switch {
	case len(text) < 2:
		return ""
	case text[0] != 0 && text[1] == 0:
		return "\xff\xfe"
	case text[0] == 0 && text[1] != 0:
		return "\xfe\xff"
	}
	return ""
}
