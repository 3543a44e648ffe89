package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
)

// archiveAuditLog moves a node's audit log, if any, to the Region's audit directory, so that the
// log survives when the node's directory is deleted or moved aside.
func archiveAuditLog(nodeDir string, at time.Time) error {
	from := layout.NodeDir(nodeDir).Audit()
	archive := filepath.Join(filepath.Dir(nodeDir), "audit")
	if _, err := os.Stat(from); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := os.MkdirAll(archive, 0o700); err != nil {
		return fmt.Errorf("archive the audit log of %s: %w", nodeDir, err)
	}
	if err := os.Rename(from, filepath.Join(archive, filepath.Base(nodeDir)+"-"+at.UTC().Format(asideStamp))); err != nil {
		return fmt.Errorf("archive the audit log of %s: %w", nodeDir, err)
	}
	return nil
}
