package process

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/layout"
)

// watchInterval is how often a process checks that its data directory still exists.
const watchInterval = 500 * time.Millisecond

// removedError is the cancellation cause when a process's data directory has been deleted or replaced.
type removedError struct{ error }

// A dirWatch holds what a role's files were when its process started.
type dirWatch struct {
	role    Role
	cancel  context.CancelCauseFunc
	roster  *roster  // may be nil
	pidFile *os.File // may be nil; open, so that no new file gets its inode

	node   layout.NodeDir // empty unless the role is a node with a readable node file
	nodeID string
}

type dirWatchKey struct{}

// Removed returns an error if ctx, from [Role.WatchDir], was canceled because the data directory was deleted or
// replaced. While ctx is active, it first checks the directory.
func Removed(ctx context.Context) error {
	if w, ok := ctx.Value(dirWatchKey{}).(*dirWatch); ok && ctx.Err() == nil {
		w.check()
	}
	if gone, ok := errors.AsType[removedError](context.Cause(ctx)); ok {
		return gone
	}
	return nil
}

// WatchDir returns a child of ctx that is canceled when the cluster's directory, or this node's, is deleted or
// replaced. The process must then exit on its own: its pid file is gone, so no command could find it. A paused process
// cannot, so the watcher kills those of a deleted cluster. It also rotates the role's log.
func (r Role) WatchDir(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	w := &dirWatch{role: r, cancel: cancel, roster: joinRoster(r.dir, os.Getpid())}
	w.pidFile, _ = os.Open(r.pid)
	if name, isNode := flagValue(r.args, "--name"); isNode {
		if f, err := layout.ReadNode(r.dir.Node(name)); err == nil {
			w.node, w.nodeID = r.dir.Node(name), f.ID
		}
	}
	go w.run(ctx)
	return context.WithValue(ctx, dirWatchKey{}, w), func() { cancel(nil) }
}

func (w *dirWatch) run(ctx context.Context) {
	defer w.pidFile.Close()
	if w.roster != nil {
		defer w.roster.file.Close()
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-wake.Tick(watchInterval):
			w.check()
			_ = w.role.trimLog() // retried on the next tick
		}
	}
}

// check cancels the watch's context if the directory is gone.
func (w *dirWatch) check() {
	switch {
	case w.clusterGone():
		if w.roster != nil {
			w.roster.killPaused()
		}
		w.cancel(removedError{fmt.Errorf("%s was removed while the cluster ran", w.role.dir)})
	case w.nodeGone():
		w.cancel(removedError{fmt.Errorf("%s was removed while the node ran", w.node)})
	}
}

// clusterGone reports whether the directory holds no cluster, or another one. That may be a copy with the same
// contents, so only the identity of files tells. The loss of a single file does not end a cluster.
func (w *dirWatch) clusterGone() bool {
	if _, err := os.Stat(w.role.dir.ClusterFile()); errors.Is(err, fs.ErrNotExist) {
		return true
	}
	return w.roster != nil && wasMoved(w.roster.file) && wasMoved(w.pidFile)
}

func (w *dirWatch) nodeGone() bool {
	if w.node == "" {
		return false
	}
	current, err := layout.ReadNode(w.node)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return current.ID != w.nodeID
}

// wasMoved reports whether an open file is certainly no longer at its path.
func wasMoved(file *os.File) bool {
	opened, err := file.Stat() // fails for a nil file
	if err != nil {
		return false
	}
	current, err := os.Stat(file.Name())
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return !os.SameFile(opened, current)
}
