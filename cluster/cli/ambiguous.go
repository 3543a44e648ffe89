package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/region/layout"
)

// errAmbiguousTarget stops a command that could change another server than the user means.
var errAmbiguousTarget = fmt.Errorf("%w: nothing was changed, because it is unclear which server you mean",
	operate.ErrUsage)

// checkFallback is called before a command uses the server at url, which flag would select, although variables name
// others that have failed.
func (a *app) checkFallback(url, flag string, failures []string) error {
	if a.changes && len(failures) > 0 {
		return fmt.Errorf("%w\n%s\nFor the server at %s, add %s",
			errAmbiguousTarget, strings.Join(failures, "\n"), url, flag)
	}
	for _, failure := range failures {
		a.note("using %s instead of %s", url, failure)
	}
	return nil
}

// checkDataDirIsMeant is called before a command uses the cluster in a.data.
func (a *app) checkDataDirIsMeant(ctx context.Context) error {
	file, err := layout.ReadCluster(layout.Dir(a.data))
	if err != nil {
		return nil // the command reports it
	}
	running := isRunning(a.data)
	if a.changes && !running {
		if err := a.checkNotCopy(ctx, a.data, file); err != nil {
			return err
		}
	}

	switch {
	case a.namesDataDir():
		return nil
	case a.changes && running:
		_, err := a.checkNoOtherServer(ctx, a.data, file)
		return err
	}
	a.noteOtherServer(ctx, a.data, file)
	return nil
}

// checkNotCopy rejects a stopped copy of a running cluster's directory. It has the same ports, ID and certificates, so
// the running cluster would obey.
func (a *app) checkNotCopy(ctx context.Context, dir string, file *layout.Cluster) error {
	other, err := a.connect(ctx, "http://"+file.Addr(file.Port))
	if err != nil || other.overview.ClusterID != file.ID || other.serves(dir, file) {
		return nil
	}
	return fmt.Errorf("%s is a stopped copy, and another cluster with its ID runs on its ports: "+
		"stop that one, or select it with %s", dir, a.flagFor(other))
}

// checkNoOtherServer returns an error if the environment selects another server than the cluster in dir.
// Otherwise it returns the failures of the variables at which it found no server, for checkFallback.
func (a *app) checkNoOtherServer(ctx context.Context, dir string, file *layout.Cluster) ([]string, error) {
	var failures []string
	for _, source := range a.endpointSources() {
		if source.variable == "" || hostOf(source.url) == file.Addr(file.Port) { // the gateway may be paused
			break
		}
		other, err := a.connect(ctx, source.url)
		flag := "--endpoint " + shellquote.Join(source.url)
		switch {
		case errors.Is(err, errNoResponse): // probably a paused server
		case err != nil:
			failures = append(failures, source.variable+": "+message(err))
			continue
		case other.serves(dir, file):
			return failures, nil
		default:
			flag = a.flagFor(other)
		}
		return nil, fmt.Errorf("%w: there is a cluster in %s, but %s names the server at %s\nAdd --data %s or %s",
			errAmbiguousTarget, dir, source.variable, source.url, shellquote.Join(dir), flag)
	}
	return failures, nil
}

// noteOtherServer warns if the cluster in dir takes precedence over another local server that the user probably
// means: one that a variable names, or one that has taken the cluster's port.
func (a *app) noteOtherServer(ctx context.Context, dir string, file *layout.Cluster) {
	source := a.endpointSources()[0]
	if !isLoopbackURL(source.url) || (source.variable == "" && file.Port != operate.DefaultPort) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, hintTimeout)
	defer cancel()
	other, err := a.connect(ctx, source.url)
	if err != nil || other.serves(dir, file) {
		return
	}

	a.note("using the cluster in %s; for the server at %s, add %s", dir, other.remote.URL, a.flagFor(other))
	if !a.json && !isRunning(dir) {
		purge := "meridian down --purge"
		if dir != a.data {
			purge += " --data " + shellquote.Join(dir)
		}
		a.note("that cluster is stopped, but hides the server until `%s` deletes it and its keys", purge)
	}
}

// serves reports whether a remote target is the cluster in dir, and not one with a copy of that directory.
func (t target) serves(dir string, file *layout.Cluster) bool {
	canonical, _ := client.CanonicalDir(dir)
	isCopy := t.hasLocalDir() && !sameFile(t.overview.Dir, string(canonical))
	return t.overview.ClusterID == file.ID && !isCopy
}

// flagFor returns the flag that selects a remote target for the running command.
func (a *app) flagFor(t target) string {
	if !a.traitsOf(a.command).acceptsEndpoint && t.hasLocalDir() {
		return "--data " + shellquote.Join(t.overview.Dir)
	}
	return "--endpoint " + shellquote.Join(t.remote.URL)
}
