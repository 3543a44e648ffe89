package cli

import (
	"context"
	"os"
	"path/filepath"
	"syscall"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/region/layout"
)

// projectDataDir returns the default data directory of the nearest parent directory that has a cluster, provided that
// the cluster runs and belongs to this user. Otherwise it returns "". A cluster further up is another project's.
func (a *app) projectDataDir() string {
	dir, err := filepath.EvalSymlinks(a.workDir)
	if err != nil {
		return ""
	}
	for dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
		data := filepath.Join(dir, process.DefaultDataDir)
		file := layout.Dir(data).ClusterFile()
		if _, err := os.Stat(file); err != nil {
			continue
		}
		// Anyone can create a directory or a link in a parent such as /tmp.
		if !isOwnFile(data) || !isOwnFile(file) || process.CountAlive(layout.Dir(data)) == 0 {
			return ""
		}
		return data
	}
	return ""
}

func isOwnFile(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid()
}

// selectedProject returns the result of projectDataDir if the running command should use that cluster, and otherwise
// "". The caller has found no cluster in a.data.
func (a *app) selectedProject(ctx context.Context, sources []endpointSource) string {
	if a.traitsOf(a.command).ownsDataDir {
		return ""
	}
	dir := a.projectDataDir()
	if dir == "" || a.changes {
		return dir
	}
	for _, source := range sources {
		if source.variable == "" {
			continue
		}
		if _, err := a.connect(ctx, source.url); err == nil {
			return ""
		}
	}
	return dir
}

// projectTarget returns the cluster in dir, the result of selectedProject.
func (a *app) projectTarget(ctx context.Context, dir string) (target, error) {
	t := target{dir: dir, inParent: true}
	file, err := layout.ReadCluster(layout.Dir(dir))
	if err != nil {
		return t, err
	}
	if a.changes {
		failures, err := a.checkNoOtherServer(ctx, dir, file)
		if err != nil {
			return t, err
		}
		// A variable may name this subdirectory's own server, which has stopped.
		return t, a.checkFallback("http://"+file.Addr(file.Port), "--data "+shellquote.Join(dir), failures)
	}
	if source := a.endpointSources()[0]; source.variable != "" && hostOf(source.url) != file.Addr(file.Port) {
		a.note("using the cluster in %s, because no Meridian server responds at %s", dir, source.variable)
	}
	return t, nil
}
