package operate

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/region/layout"
)

// supervisorStopTimeout limits how long the supervisor may take to shut the cluster down.
const supervisorStopTimeout = 40 * time.Second

// Down stops every process of the cluster in dir and reports whether any was running. It is
// idempotent, needs neither a supervisor nor a readable cluster.json, and succeeds if dir holds no
// cluster. A process that it cannot stop keeps its PID file.
func Down(ctx context.Context, dir string, note func(string, ...any)) (ran bool, err error) {
	d, err := client.CanonicalDir(dir)
	if err != nil {
		return false, err
	}
	if _, err := os.Stat(d.ClusterFile()); errors.Is(err, fs.ErrNotExist) {
		note("no cluster in %s", d)
		return false, nil
	} else if err != nil {
		return false, err
	}
	if err := process.CheckFormat(d); err != nil {
		return false, err
	}
	c := &Cluster{Dir: d, Note: note}
	s := process.Supervisor(d)
	if p, ok := s.Find(); ok {
		ran = true
		note("stopping the supervisor (process %d)", p.PID)
		if !s.Terminate(p, supervisorStopTimeout) {
			if err := kill(s, p, "the supervisor"); err != nil { // it would restart the gateway, so stop nothing
				return ran, err
			}
		}
	}
	for _, r := range process.ChildRoles(c.Dir) {
		_, ok := r.Find()
		ran = ran || ok
	}
	if !ran && datadir.CheckIsCluster(d) != nil { // files with the names of PID files may be another program's too
		return false, nil
	}
	if err := errors.Join(c.stopAll(), checkPIDFilesReadable(d)); err != nil {
		return ran, err
	}
	return ran, c.ForgetRules()
}

// ForgetRules deletes the fault rules that a gateway has saved for the next one.
func (c *Cluster) ForgetRules() error {
	if _, err := os.Lstat(c.Dir.SavedRules()); err != nil { // a read-only directory must stop without an error
		return nil
	}
	return os.Remove(c.Dir.SavedRules())
}

// checkPIDFilesReadable returns an error if this user cannot tell whether one of the cluster's nodes runs.
func checkPIDFilesReadable(d layout.Dir) error {
	file, err := layout.ReadCluster(d)
	if err != nil {
		return nil // a damaged cluster must still stop
	}
	for _, name := range file.LocalNodes() {
		if _, err := os.Stat(d.Node(name).PID()); errors.Is(err, fs.ErrPermission) {
			return fmt.Errorf("cannot tell whether node %s is running: %w; %s", name, err, useSudo)
		}
	}
	return nil
}

const useSudo = "run the command again as its owner, or with sudo"

// kill sends SIGKILL to p, and returns an error unless it has exited. name describes its role.
func kill(r process.Role, p process.Process, name string) error {
	if err := r.Signal(p, 0); errors.Is(err, syscall.EPERM) {
		return fmt.Errorf("no permission to stop %s (process %d), which runs as another user: %s", name, p.PID, useSudo)
	}
	if !r.Kill(p) {
		return fmt.Errorf("%w: %s (process %d) is still running after SIGKILL", ErrUnknown, name, p.PID)
	}
	return nil
}

// stopAll stops the gateway and all nodes concurrently, since no node remains to take over
// leadership. It then removes the supervisor's PID file.
func (c *Cluster) stopAll() error {
	var g errgroup.Group
	for _, r := range process.ChildRoles(c.Dir) {
		g.Go(func() error {
			p, ok := r.Find()
			if ok && !r.Terminate(p, termTimeout) {
				if err := kill(r, p, "a part of the cluster"); err != nil {
					return err
				}
			}
			return r.Release()
		})
	}
	return errors.Join(g.Wait(), process.Supervisor(c.Dir).Release())
}

// Purge deletes a stopped cluster's files, and returns the user's that it leaves in dir. It also deletes dir, unless
// that has other files, or is a mount point or a link. It rejects a directory that has files but no cluster, and
// succeeds if dir does not exist.
func Purge(dir string) (left []string, err error) {
	d, err := client.CanonicalDir(dir)
	if err != nil {
		return nil, err
	}
	if !datadir.Exists(string(d)) || datadir.IsUnused(d) {
		return nil, nil
	}
	if !datadir.Exists(d.ClusterFile()) {
		return nil, fmt.Errorf("%s holds no cluster.json: not removed", d)
	}
	c := &Cluster{Dir: d}
	for _, r := range append(process.ChildRoles(c.Dir), process.Supervisor(d)) {
		if p, ok := r.Find(); ok {
			return nil, fmt.Errorf("process %d is still using %s: not removed", p.PID, d)
		}
	}
	if err := datadir.CheckUnlocked(d); err != nil {
		return nil, err
	}
	unlock, err := d.Lock() // a backup that is still running may be writing its records
	if err != nil {
		return nil, err
	}
	defer unlock()

	left, err = datadir.Purge(d)
	if err != nil {
		return nil, err
	}
	if path, err := filepath.Abs(dir); err == nil {
		_ = syscall.Rmdir(path) // fails for a link, a mount point or a directory that is not empty, which all stay
	}
	return left, nil
}
