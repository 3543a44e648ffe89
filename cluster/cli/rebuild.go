package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"regexp"
	"sync"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine"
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
	t := a.target.Load()
	overHTTP := t != nil && t.remote != nil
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
	return problem + "\n" + restartAdvice(s, first)
}

// restartAdvice explains how to replace node's build with this one, and what that does to the cluster's data.
func restartAdvice(s *view.Status, node view.NodeStatus) string {
	const prefix = "to restart with this build, "
	if s.InMemory {
		return prefix + "stop the server and start it again, which deletes its keys"
	}

	upgrades := false
	for _, r := range s.Regions {
		if r.FeatureLevel > keyengine.FeatureLevel {
			return "do not restart with this build, which cannot open the data of a later release"
		}
		if r.FeatureLevel > 0 && r.FeatureLevel < keyengine.FeatureLevel { // 0 if no node has responded
			upgrades = true
		}
	}

	restart := "run `meridian down`, and then `meridian up --detach`" // unlike restart, this includes the gateway
	underServe := node.PID == s.SupervisorPID
	if underServe {
		restart = "stop the server and start it again"
	}
	if upgrades {
		restart += "\nthat permanently upgrades the data, so read docs/operate.md#upgrade first"
	}
	return prefix + restart
}
