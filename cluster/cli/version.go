package cli

import (
	"cmp"
	"fmt"
	"runtime/debug"

	"github.com/spf13/cobra"
)

// version is the version that the linker set; see Main.
var version = ""

// commit is set by the linker to the output of scripts/commit.sh.
var commit = ""

const unknownCommit = "unknown"

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the Meridian version",
		Example: `  meridian version
  meridian version -o json | jq -r .version`,
		Args: exactly(0),
		RunE: func(*cobra.Command, []string) error { return a.printVersion() },
	}
}

func (a *app) printVersion() error {
	text := fmt.Sprintln("meridian", buildVersion())
	return a.show(map[string]string{"version": buildVersion(), "commit": buildCommit()}, text)
}

// buildCommit returns the Git commit of the source, followed by "-dirty" if that had uncommitted changes.
func buildCommit() string {
	revision, dirty := vcsRevision()
	return cmp.Or(commit, revision+dirty, unknownCommit)
}

// buildVersion returns the version set by the linker, falling back to the VCS revision and then the
// module version.
func buildVersion() string {
	if version != "" {
		return version
	}
	if revision, dirty := vcsRevision(); revision != "" {
		return revision[:min(len(revision), 12)] + dirty
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" { // set by `go install`
		return info.Main.Version
	}
	return "unknown"
}

// vcsRevision returns the commit that the go command recorded, if any, and the suffix "-dirty" or "".
func vcsRevision() (revision, dirty string) {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "", ""
	}
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			revision = s.Value
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = "-dirty"
		}
	}
	return revision, dirty
}
