package node

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/region/adminapi"
)

// The files API lets a remote operator read parts of the node directory: the process log, the audit
// log, the signed log positions and hashes received from other Regions, and checkpoints.

// readable reports whether the files API may serve path, which is relative to the node directory.
func (a *adminAPI) readable(path string) bool {
	if !fs.ValidPath(path) { // an element ".." could leave a readable directory
		return false
	}
	d := a.config.Dir
	heads := filepath.Base(d.Heads())
	if path == filepath.Base(d.Log()) || path == heads || path == heads+".old" {
		return true
	}
	first, _, _ := strings.Cut(path, "/")
	return first == filepath.Base(d.Audit()) || strings.HasPrefix(first, checkpointPrefix)
}

// getFiles lists the readable files if the path is empty. Otherwise it sends one file, starting at
// the byte offset in the "from" parameter.
func (a *adminAPI) getFiles(w http.ResponseWriter, r *http.Request) {
	root, err := os.OpenRoot(string(a.config.Dir)) // prevents escapes through symlinks
	if err != nil {
		writeError(w, http.StatusInternalServerError, err)
		return
	}
	defer root.Close()
	path := r.PathValue("path")
	if path == "" {
		list, err := a.readableFiles(root.FS())
		if err != nil {
			writeError(w, http.StatusInternalServerError, err)
			return
		}
		writeJSON(w, list)
		return
	}
	if !a.readable(path) {
		writeError(w, http.StatusForbidden, fmt.Errorf("file %.100q cannot be read through the admin API", path))
		return
	}
	from, err := strconv.ParseInt("0"+r.URL.Query().Get("from"), 10, 64) // the zero makes it optional and unsigned
	if err != nil {
		writeError(w, http.StatusBadRequest, err)
		return
	}
	f, err := root.Open(path)
	if err != nil {
		writeError(w, http.StatusNotFound, err)
		return
	}
	defer f.Close()
	if _, err := f.Seek(from, io.SeekStart); err != nil {
		writeError(w, http.StatusInternalServerError, err)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	_, _ = io.Copy(w, f) // the client detects truncation from the listed size
}

// readableFiles lists the files in the node directory dir that the files API may serve.
func (a *adminAPI) readableFiles(dir fs.FS) ([]adminapi.File, error) {
	list := []adminapi.File{}
	err := fs.WalkDir(dir, ".", func(path string, e fs.DirEntry, err error) error {
		switch {
		case path == ".":
		case !a.readable(path) && e.IsDir():
			return fs.SkipDir
		case err == nil && a.readable(path) && e.Type().IsRegular():
			if info, statErr := e.Info(); statErr == nil {
				list = append(list, adminapi.File{Path: path, Size: info.Size()})
			}
		}
		return nil // ignore files deleted during the walk
	})
	return list, err
}

// deleteCheckpoint removes the named checkpoint from the node directory.
func (a *adminAPI) deleteCheckpoint(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	if !strings.HasPrefix(name, checkpointPrefix) || name != filepath.Base(name) {
		writeError(w, http.StatusBadRequest, errors.New("invalid checkpoint name"))
		return
	}
	if err := os.RemoveAll(filepath.Join(string(a.config.Dir), name)); err != nil {
		writeError(w, http.StatusInternalServerError, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}
