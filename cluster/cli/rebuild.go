package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"regexp"
	"sync"

	"github.com/meridian-kms/meridian/cluster/view"
)

// buildID returns the hash of this binary's contents that ends its Go build ID, or "" if it has none, like a release.
// Unlike the version, it differs between two builds with uncommitted changes. A node reads it when it starts, because
// a rebuild replaces the file.
var buildID = sync.OnceValue(func() string {
	path, err := os.Executable()
	if err != nil {
		return ""
	}
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()

	// The linker puts the ID near the start: in a note for ELF, and after a label for other formats.
	start, _ := io.ReadAll(io.LimitReader(f, 32<<10))
	match := regexp.MustCompile(`Go(?:\x00\x00| build ID: ")(?:[\w-]{20}/)+([\w-]{20})`).FindSubmatch(start)
	if match == nil {
		return ""
	}
	return string(match[1])
})

// noteOtherBuild warns if a node on this machine runs another build than this command.
func (a *app) noteOtherBuild(s *view.Status) {
	overHTTP := a.target != nil && a.target.remote != nil
	if a.json || overHTTP {
		return
	}
	if warning := otherBuildWarning(s, buildVersion(), buildID()); warning != "" {
		a.note("warning: %s", warning)
	}
}

// checkBuilds is noteOtherBuild for a command that has no other need for the status.
func (a *app) checkBuilds(ctx context.Context, source statusSource) {
	if s, err := source.Status(ctx); err == nil {
		a.noteOtherBuild(&s)
	}
}

// otherBuildWarning names the local nodes that are known to differ from a build, and the restart that replaces them.
// It returns "" if there are none.
func otherBuildWarning(s *view.Status, version, id string) string {
	differ := func(a, b string) bool { return a != "" && b != "" && a != b }
	var others []view.NodeStatus
	for _, r := range s.Regions {
		for _, n := range r.Nodes {
			if n.Host == "" && (differ(n.Version, version) || differ(n.BuildID, id)) {
				others = append(others, n)
			}
		}
	}
	if len(others) == 0 {
		return ""
	}

	first := others[0]
	subject := first.Name + " runs"
	if len(others) > 1 {
		subject = fmt.Sprintf("%d nodes run", len(others))
	}
	problem := subject + " another build than this command"
	if first.Version != version {
		problem += fmt.Sprintf(" (%s, not %s)", first.Version, version)
	}

	restart := "run `meridian down`, and then `meridian up --detach`" // unlike restart, this includes the gateway
	switch {
	case s.InMemory:
		restart = "stop the server and start it again, which deletes its keys"
	case first.PID == s.SupervisorPID: // under `meridian serve`
		restart = "stop the server and start it again"
	}
	return problem + "\nto restart with this build, " + restart
}
