package survival

import (
	"context"
	"errors"
	"os"

	"github.com/meridian-kms/meridian/cluster/operate"
)

// A Guard is the janitor of a chaos run without a command. It cleans up even if this process is killed.
type Guard struct{ janitor *janitor }

// StartGuard starts the process argv, which must call [Janitor]. running is the user's cluster, or nil if the run has
// a temporary one.
func StartGuard(ctx context.Context, argv []string, running *operate.Cluster) (*Guard, error) {
	var dir string
	if running == nil {
		var err error
		dir, err = os.MkdirTemp("", "meridian-chaos-")
		if err != nil {
			return nil, err
		}
	}
	j, err := startJanitor(argv, leftovers{Dir: dir})
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	if err := j.register(ctx, running); err != nil {
		return nil, errors.Join(err, j.finish(ctx))
	}
	return &Guard{j}, nil
}

// Dir returns the directory for the run's temporary cluster.
func (g *Guard) Dir() string { return g.janitor.Dir }

// TraceMembership is the run's membership.Trace, through which the Guard learns of its changes of membership.
func (g *Guard) TraceMembership(name string) (end func()) { return g.janitor.traceMembership(name) }

// DiscardRecording adds the temporary directory of the run's recording to what is cleaned up.
func (g *Guard) DiscardRecording(dir string) {
	g.janitor.update(func(l *leftovers) { l.Recording = dir })
}

// KeepRecording undoes DiscardRecording, because the recording has become evidence.
func (g *Guard) KeepRecording() { g.DiscardRecording("") }

// Finish cleans up after a run that has healed its own faults.
func (g *Guard) Finish(ctx context.Context) error {
	g.janitor.update(func(l *leftovers) { l.Healed = true })
	return g.janitor.finish(ctx)
}
