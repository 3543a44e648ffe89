package cli

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/region/layout"
)

func (a *app) down() *cobra.Command {
	var purge bool
	cmd := a.declare(traits{ownsDataDir: true, survivesClosedPipe: true}, &cobra.Command{
		Use:   "down",
		Short: "Stop the cluster",
		Long: `Stops every process of the cluster on this machine. The data is kept unless you add --purge, which
deletes only Meridian's own files and lists the others. A symbolic link or a mount point stays.
--purge is refused while a node on another machine responds.

If the default data directory holds no cluster and --data is not given, stops the ` + "`meridian serve`" + ` that
` + "`meridian status`" + ` would show, provided that it was started from this directory or that a variable such
as AWS_ENDPOINT_URL_KMS names it. An in-memory server's keys are then gone. --purge deletes only --data.
If it finds no server to stop, it lists the in-memory servers that run in the background.`,
		Example: `  meridian down
  meridian down --purge`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.runDown(cmd, purge)
		},
	})
	cmd.Flags().BoolVar(&purge, "purge", false, "also delete the cluster's data")
	return cmd
}

// runDown stops the cluster in the data directory, a.data, and with purge deletes that directory.
//
// `meridian serve` usually runs from a temporary directory instead. So if --data is not given and the
// default directory holds no cluster, runDown looks for a local server. It stops that server only if the
// user selected it with an endpoint variable or started it from the current directory, or if this
// command runs in Meridian's container image.
func (a *app) runDown(cmd *cobra.Command, purge bool) error {
	foundDir, selectedByUser := a.findDataDir() // the directory of such a server, or else a.data
	stopDir := a.data
	if !a.dataGiven && isOwnServer(foundDir, selectedByUser) {
		stopDir = foundDir
	}
	if isRunning(stopDir) {
		if _, err := a.findTarget(cmd.Context()); errors.Is(err, errAmbiguousTarget) {
			return err
		}
	}
	searched := !a.dataSelectsTarget() && stopDir == a.data // and found nothing to stop
	foundNothing := searched && foundDir == a.data
	purges := purge && datadir.Exists(layout.Dir(a.data).ClusterFile())
	if purges {
		if err := datadir.CheckIsCluster(layout.Dir(a.data)); err != nil { // before anything is stopped
			return err
		}
		if err := operate.CheckPurge(cmd.Context(), a.data); err != nil {
			return err
		}
	}
	absData, err := filepath.Abs(a.data) // now, because a purge may delete the working directory
	if err != nil {
		return err
	}
	wasRunning, err := operate.Down(cmd.Context(), stopDir, a.note)
	if err == nil && !wasRunning && !purge { // a purge checks that itself
		err = checkNotInContainer(stopDir)
	}
	var left []string
	if err == nil && purge {
		left, err = operate.Purge(a.data) // never the directory of a server that was only found
	}
	if err != nil {
		return err
	}
	switch {
	case stopDir != a.data:
		a.note("stopped the server in %s", stopDir)
	case len(left) > 0:
		a.note("deleted the cluster; these files are left in %s, because Meridian did not write them:\n%s",
			a.data, strings.Join(left, "\n"))
	case purges && datadir.Exists(absData):
		a.note("emptied %s", a.data)
	case purges:
		a.note("deleted %s", a.data)
	case purge:
		a.note("there was nothing to purge")
	case !wasRunning:
		a.note("the cluster was not running")
	}
	var others []string // these servers may be another project's, so they were left running
	switch {
	case foundDir != stopDir:
		others = []string{foundDir}
	case foundNothing:
		others = inprocess.Detached() // on ports that no variable names
	}
	project := a.projectDataDir()
	if searched && project != "" && isRunning(project) && !slices.Contains(others, project) {
		others = append(others, project)
	}
	for _, dir := range others {
		a.note("another cluster is running in %s: stop it with `meridian down --data %s`", dir, shellquote.Join(dir))
	}
	return a.show(map[string]bool{"ran": wasRunning, "purged": purges}, "")
}

// checkNotInContainer returns an error if the cluster in dir only seems to be stopped, because its pid files are of
// another PID namespace.
func checkNotInContainer(dir string) error {
	d, err := client.CanonicalDir(dir)
	if err != nil {
		return err
	}
	if process.CountAlive(d) > 0 || datadir.CheckUnlocked(d) == nil {
		return nil
	}
	return fmt.Errorf("%s is in use by a process that is not visible from here, probably in a container: "+
		"run the command in that container, or stop the container", d)
}

// isOwnServer reports whether dir belongs to a `meridian serve` that the user selected, or started from
// the current directory. A clean-up step must not stop another project's server on the default port.
func isOwnServer(dir string, selected bool) bool {
	supervisor := process.Supervisor(layout.Dir(dir))
	server, _ := supervisor.Find()
	return server.WholeCluster && (selected || supervisor.StartedIn("."))
}
