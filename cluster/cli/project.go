package cli

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/region/layout"
)

// projectDataDir returns the default data directory of the nearest parent directory that has a cluster, provided that
// the cluster belongs to this user. Otherwise it returns "". A cluster further up is another project's.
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
		if !isOwnFile(data) || !isOwnFile(file) {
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

func isRunning(dir string) bool {
	canonical, err := client.CanonicalDir(dir)
	return err == nil && process.CountAlive(canonical) > 0
}

// selectedProject returns the data directory that a command below a project should use: that of a server that was
// started in the working directory, or else the project's. It returns "" only if the command is outside a project, or
// should use the responding server that a variable names, so the default port is never a fallback below a project.
// The caller has found no cluster in a.data.
func (a *app) selectedProject(ctx context.Context, sources []endpointSource) string {
	traits := a.traitsOf(a.command)
	project := a.projectDataDir()
	if project == "" || traits.ownsDataDir {
		return ""
	}
	dir := cmp.Or(a.serverStartedHere(ctx, sources, project), project)
	if isRunning(dir) && (a.changes || traits.configuresClients) {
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

// serverStartedHere returns the data directory of the `meridian serve` that the user has started in the working
// directory, or "". That is one at sources, or else the only one in the background. One in the foreground on another
// port may be a test's.
func (a *app) serverStartedHere(ctx context.Context, sources []endpointSource, project string) string {
	var projectAddr string // not worth a request, for which a paused gateway would take long
	if file, err := layout.ReadCluster(layout.Dir(project)); err == nil && isRunning(project) {
		projectAddr = file.Addr(file.Port)
	}
	for _, source := range sources {
		if !isLoopbackURL(source.url) || hostOf(source.url) == projectAddr {
			continue
		}
		t, err := a.connect(ctx, source.url)
		if err == nil && t.hasLocalDir() && startedHere(t.overview.Dir) {
			return t.overview.Dir
		}
	}
	if dirs := onlyStartedHere(inprocess.Detached()); len(dirs) == 1 {
		return dirs[0]
	}
	return ""
}

func startedHere(dir string) bool { return process.Supervisor(layout.Dir(dir)).StartedIn(".") }

func onlyStartedHere(dirs []string) []string {
	return slices.DeleteFunc(dirs, func(dir string) bool { return !startedHere(dir) })
}

// projectTarget returns the cluster in dir, the result of selectedProject.
func (a *app) projectTarget(ctx context.Context, dir string) (target, error) {
	t := target{dir: dir, inParent: dir == a.projectDataDir()}
	file, err := layout.ReadCluster(layout.Dir(dir))
	if err != nil {
		return t, err
	}
	if !isRunning(dir) {
		a.note("the cluster of this project is stopped: start it with `%s up --detach --data %s`",
			a.executable(), shellquote.Join(dir))
	}
	if a.changes {
		return t, a.checkProjectIsMeant(ctx, t, file)
	}

	source := a.endpointSources()[0]
	namesAnother := source.variable != "" && hostOf(source.url) != file.Addr(file.Port)
	if namesAnother && !a.traitsOf(a.command).configuresClients {
		a.note("using the cluster in %s, because no Meridian server responds at %s", dir, source.variable)
	} else {
		a.noteOtherServer(ctx, dir, file)
	}
	return t, nil
}

// checkProjectIsMeant is called before a command changes t, the result of projectTarget.
func (a *app) checkProjectIsMeant(ctx context.Context, t target, file *layout.Cluster) error {
	flag := "--data " + shellquote.Join(t.dir)
	if here := onlyStartedHere(inprocess.TempDirs()); t.inParent && len(here) > 0 {
		return fmt.Errorf("%w: there is a cluster in %s, but a server was started in this directory\n"+
			"Add %s or --data %s", errAmbiguousTarget, t.dir, flag, shellquote.Join(here[0]))
	}
	if !isRunning(t.dir) {
		if err := a.checkNotCopy(ctx, t.dir, file); err != nil {
			return err
		}
	}
	failures, err := a.checkNoOtherServer(ctx, t.dir, file)
	if err != nil {
		return err
	}
	// A variable may name this subdirectory's own server, which has stopped.
	return a.checkFallback("http://"+file.Addr(file.Port), flag, failures)
}
