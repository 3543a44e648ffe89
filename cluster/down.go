package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/internal/server/datadir"
	"github.com/meridian-kms/meridian/cluster/process"
)

// supervisorStopTimeout limits how long the supervisor may take to shut the cluster down.
const supervisorStopTimeout = 40 * time.Second

// Down stops every process of the cluster in dir and reports whether any was running. It is
// idempotent, needs neither a supervisor nor a readable cluster.json, and succeeds if dir holds no
// cluster.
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
			s.Kill(p)
		}
	}
	for _, r := range process.ChildRoles(c.Dir) {
		_, ok := r.Find()
		ran = ran || ok
	}
	return ran, c.stopAll()
}

// stopAll stops the gateway and all nodes concurrently, since no node remains to take over
// leadership. It then removes the supervisor's PID file.
func (c *Cluster) stopAll() error {
	var g errgroup.Group
	for _, r := range process.ChildRoles(c.Dir) {
		g.Go(func() error {
			p, ok := r.Find()
			if ok && !r.Terminate(p, termTimeout) && !r.Kill(p) {
				return fmt.Errorf("%w: process %d is still running after SIGKILL", ErrUnknown, p.PID)
			}
			return r.Release()
		})
	}
	return errors.Join(g.Wait(), process.Supervisor(c.Dir).Release())
}

// Purge deletes the data directory of a stopped cluster. It rejects a directory without
// cluster.json, and succeeds if dir does not exist.
func Purge(dir string) error {
	d, err := client.CanonicalDir(dir)
	if err != nil {
		return err
	}
	if !datadir.Exists(string(d)) {
		return nil
	}
	if !datadir.Exists(d.ClusterFile()) {
		return fmt.Errorf("%s holds no cluster.json: not removed", d)
	}
	c := &Cluster{Dir: d}
	for _, r := range append(process.ChildRoles(c.Dir), process.Supervisor(d)) {
		if p, ok := r.Find(); ok {
			return fmt.Errorf("process %d is still using %s: not removed", p.PID, d)
		}
	}
	if err := datadir.CheckUnlocked(d); err != nil {
		return err
	}
	// Delete cluster.json last, so that an interrupted Purge can be retried.
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return err
	}
	for _, e := range entries {
		if path := filepath.Join(string(d), e.Name()); path != d.ClusterFile() {
			if err := os.RemoveAll(path); err != nil {
				return err
			}
		}
	}
	if err := os.Remove(d.ClusterFile()); err != nil {
		return err
	}
	_ = os.Remove(string(d)) // best effort: a mount point cannot be removed
	return nil
}
