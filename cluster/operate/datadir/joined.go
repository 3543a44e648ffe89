package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
)

// asidePrefix starts the name of the subdirectory in which a remote machine keeps the files of a
// node that has left the cluster.
const asidePrefix = ".lost-"

// MoveJoinedAside moves a remote machine's files into a subdirectory, because d itself may be a
// mount point. The join marker moves first, which lets FinishMoveAside detect and complete an
// interrupted move.
func MoveJoinedAside(d layout.Dir) (aside string, err error) {
	aside, err = AsidePath(filepath.Join(string(d), asidePrefix), time.Now())
	if err != nil {
		return "", err
	}
	if err := os.Mkdir(aside, 0o700); err != nil {
		return "", err
	}
	if err := os.Rename(d.JoinedCert(), filepath.Join(aside, filepath.Base(d.JoinedCert()))); err != nil {
		return "", err
	}
	return aside, FinishMoveAside(d)
}

// FinishMoveAside completes MoveJoinedAside, which moves the files of a node that has left the cluster
// into a subdirectory of d. The join marker, the certificate that the node got when it joined, moves first.
// FinishMoveAside moves the remaining files to the subdirectory that holds it. It does nothing if no move is
// in progress.
func FinishMoveAside(d layout.Dir) error {
	if _, err := os.Stat(d.JoinedCert()); !errors.Is(err, fs.ErrNotExist) { // the marker may not have moved
		return err
	}
	entries, err := os.ReadDir(string(d))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var aside string            // the destination of the move
	for _, e := range entries { // sorted by name, which contains the time of the move, so the newest wins
		dir := filepath.Join(string(d), e.Name())
		// If cluster.json has moved to dir and d has one again, d holds a new cluster, whose files must stay.
		finished := Exists(layout.Dir(dir).ClusterFile()) && Exists(d.ClusterFile())
		if strings.HasPrefix(e.Name(), asidePrefix) && Exists(layout.Dir(dir).JoinedCert()) && !finished {
			aside = dir
		}
	}
	if aside == "" {
		return nil
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), asidePrefix) || strings.HasPrefix(e.Name(), stagingPrefix) {
			continue // not the node's: the destination of a move, or a temporary directory of Create
		}
		if outlastsCluster(e.Name()) {
			continue
		}
		if err := os.Rename(filepath.Join(string(d), e.Name()), filepath.Join(aside, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

// JoinedNode returns the name of the node in a remote machine's data directory, or "" if the
// machine has not joined.
func JoinedNode(d layout.Dir) (string, error) {
	if !Exists(d.JoinedCert()) {
		return "", nil
	}
	files, _ := fs.Glob(os.DirFS(string(d)), "*/*/node.json") // fails only on a malformed pattern
	if len(files) != 1 {
		return "", fmt.Errorf("%s holds %d nodes instead of one: check that it is complete and readable, "+
			"or move it aside, and the machine will join again", d, len(files))
	}
	f, err := layout.ReadNode(d.Node(filepath.Dir(files[0])))
	return f.Name, err
}
