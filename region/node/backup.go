package node

import (
	"io"
	"net/http"
	"os"

	"github.com/meridian-kms/meridian/region/node/rebirth"
)

// getBackup streams a consistent snapshot of the state store without blocking writes. The snapshot
// contains wrapped key material but no key that could unwrap it.
func (a *adminAPI) getBackup(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Get("log") == "all" {
		a.getFullLogBackup(w)
		return
	}
	s, err := a.store.Snapshot()
	if err != nil {
		writeError(w, http.StatusInternalServerError, err)
		return
	}
	defer s.Release()
	a.streamBackup(w, func() error {
		_, err := s.WriteTo(w)
		return err
	})
}

// getFullLogBackup streams the state that results from applying the node's entire Raft log,
// including entries not known to be committed. Recovery needs this because a node without a leader
// does not know the commit index, and after a restart may have applied no entries.
func (a *adminAPI) getFullLogBackup(w http.ResponseWriter) {
	disk, _ := a.config.Machine.state(a.config.Dir)
	dir := a.newCheckpointPath()
	file, err := os.OpenFile(dir+".state", os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		writeError(w, http.StatusInternalServerError, err)
		return
	}
	defer os.Remove(file.Name())
	defer file.Close()
	_, err = rebirth.ExtractLive(disk, a.store, a.log, a.config.Cluster.ID, a.config.Region.Name, dir, file)
	if err != nil {
		writeError(w, http.StatusInternalServerError, err)
		return
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		writeError(w, http.StatusInternalServerError, err)
		return
	}
	a.streamBackup(w, func() error {
		_, err := io.Copy(w, file)
		return err
	})
}

// streamBackup sends the output of write as the response body.
func (a *adminAPI) streamBackup(w http.ResponseWriter, write func() error) {
	w.Header().Set("Content-Type", "application/octet-stream")
	if err := write(); err != nil {
		a.config.Logger.Warn("backup stream failed", "err", err)
		panic(http.ErrAbortHandler) // abort, so that a truncated backup does not look complete
	}
}
