package survival

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/cluster/apptest/internal/command"
	"github.com/meridian-kms/meridian/cluster/apptest/tfstate"
	"github.com/meridian-kms/meridian/cluster/gateway/recorder"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/study/console"
	"github.com/meridian-kms/meridian/internal/inherit"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

const cleanupTimeout = 2 * time.Minute

// leftovers lists what a run must clean up.
type leftovers struct {
	Dir       string                // the run's temporary directory, if any, which contains its temporary cluster
	Recording string                // the temporary directory of a recording that is not evidence
	Workspace tfstate.Workspace     // of the command
	Groups    []int                 // the process groups of the running commands
	Running   string                // data directory of the user's cluster, if the run uses it
	ClusterID string                // of that cluster
	Lag       lagprofile.Profile    // of that cluster before the run
	KeptRules []string              // the IDs of its fault rules before the run
	Found     operate.FaultSnapshot // its other faults before the run
	Healed    bool                  // that cluster has no faults of the run

	// Changed holds the nodes of that cluster that the run has added or removed, or is changing now. The value is what
	// cluster.json listed before, or nil.
	Changed map[string]*layout.Node
}

// A janitor cleans up after a run. It keeps a second process informed of the leftovers through a pipe.
// If this process is killed, the pipe closes, and the other one cleans up instead.
type janitor struct {
	mu sync.Mutex // serializes update
	leftovers
	process *exec.Cmd // nil if there is no second process
	pipe    io.WriteCloser
}

func startJanitor(argv []string, l leftovers) (j *janitor, err error) {
	j = &janitor{leftovers: l}
	if argv == nil {
		return j, nil
	}
	j.process = exec.Command(argv[0], argv[1:]...)
	j.process.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // out of Ctrl-C's reach
	j.pipe, err = j.process.StdinPipe()
	if err != nil {
		return nil, err
	}
	inherit.Withhold(j.process)
	if err := j.process.Start(); err != nil {
		return nil, fmt.Errorf("start the cleanup process: %w", err)
	}
	j.update(func(*leftovers) {})
	return j, nil
}

func (j *janitor) update(change func(*leftovers)) {
	j.mu.Lock()
	defer j.mu.Unlock()
	change(&j.leftovers)
	if j.process != nil {
		_ = json.NewEncoder(j.pipe).Encode(j.leftovers) // if that process is gone, finish still cleans up
	}
}

// register records the state to which the user's cluster must return. It does nothing if c is nil.
func (j *janitor) register(ctx context.Context, c *operate.Cluster) error {
	if c == nil {
		return nil
	}
	settings, err := c.Client().ReplicationSettings()
	if err != nil {
		return err
	}
	api, err := controlapi.ForCluster(c.Client())
	if err != nil {
		return err
	}
	kept, err := api.Rules(ctx)
	if err != nil {
		return err
	}
	found, err := c.SnapshotFaults()
	if err != nil {
		return err
	}
	j.update(func(l *leftovers) {
		l.Found = found
		l.Running, l.Lag = string(c.Dir), settings.Lag
		l.ClusterID = c.File.ID
		l.Changed = map[string]*layout.Node{}
		for _, rule := range kept {
			l.KeptRules = append(l.KeptRules, rule.ID)
		}
	})
	return nil
}

// traceMembership is the run's membership.Trace. The janitor undoes these changes, and not those of other commands.
func (j *janitor) traceMembership(name string) (end func()) {
	if j.Running == "" {
		return func() {}
	}
	j.update(func(l *leftovers) { l.beginChange(name) })
	return func() {
		j.update(func(l *leftovers) { l.endChange(name) })
	}
}

// beginChange records a node before the run first changes it.
func (l *leftovers) beginChange(name string) {
	file, err := layout.ReadCluster(layout.Dir(l.Running))
	if _, known := l.Changed[name]; known || err != nil {
		return
	}
	l.Changed[name], _ = file.Node(name)
}

// endChange forgets a node that is present, or absent, as it was before.
func (l *leftovers) endChange(name string) {
	file, err := layout.ReadCluster(layout.Dir(l.Running))
	if err != nil {
		return
	}
	_, exists := file.Node(name)
	existed := l.Changed[name] != nil
	if exists == existed {
		delete(l.Changed, name)
	}
}

// finish cleans up, and ends the second process.
func (j *janitor) finish(ctx context.Context) error {
	err := j.remove(ctx)
	if j.process != nil {
		_ = j.process.Process.Kill()
		_ = j.process.Wait() // reports the signal
	}
	return err
}

// Janitor reads descriptions of a run's leftovers until the run's process ends, and removes the latest.
func Janitor(ctx context.Context, updates io.Reader) error {
	var latest leftovers
	decoder := json.NewDecoder(updates)
	for {
		var next leftovers
		if decoder.Decode(&next) != nil {
			break
		}
		latest = next
	}
	if latest.Dir != "" && !strings.HasPrefix(filepath.Base(latest.Dir), "meridian-chaos-") {
		return errors.New("the input describes no chaos run")
	}
	return latest.remove(ctx)
}

func (l *leftovers) remove(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	for _, group := range l.Groups {
		if group > 1 {
			_ = syscall.Kill(-group, syscall.SIGKILL) // fails if the group is already empty
		}
	}
	if l.Dir != "" {
		for _, pid := range command.ProcessesWith(dirVariable(l.Dir)) {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited
		}
	}
	restoreErr := l.Workspace.Remove()
	if l.Running != "" {
		restoreErr = errors.Join(restoreErr, l.restore(ctx))
	}
	if strings.HasPrefix(filepath.Base(l.Recording), "meridian-check-") {
		restoreErr = errors.Join(restoreErr, os.RemoveAll(l.Recording))
	}
	if l.Dir == "" {
		return restoreErr
	}

	dir := filepath.Join(l.Dir, "cluster")
	if _, err := operate.Down(ctx, dir, func(string, ...any) {}); err != nil {
		// Its processes also exit when their directory disappears.
		restoreErr = errors.Join(restoreErr, fmt.Errorf("stop the cluster in %s: %w", dir, err))
	}
	return errors.Join(restoreErr, os.RemoveAll(l.Dir))
}

// restore undoes what a chaos run did to the user's own cluster, whose data directory is l.Running. It
// stops the run's recording. Unless the run has already healed the cluster, it also removes the run's rules,
// heals the network, restores the replication lag, starts all nodes, and undoes the run's changes of membership.
// Finally, it injects the faults again that the run found.
func (l *leftovers) restore(ctx context.Context) error {
	program, err := process.ThisProgram()
	if err != nil {
		return err
	}
	c, err := operate.Open(l.Running, program, func(string, ...any) {})
	if err != nil {
		return err
	}
	if c.File.ID != l.ClusterID { // the directory now holds another cluster
		return nil
	}

	var errs []error
	recording, _ := recorder.Current(ctx, c.Client())            // fails if there is none
	if l.Dir != "" && strings.HasPrefix(recording.File, l.Dir) { // otherwise it is not this run's
		_, err := recorder.Stop(ctx, c.Client())
		errs = append(errs, err)
	}
	if l.Healed {
		return errors.Join(append(errs, c.RestoreFaults(ctx, l.Found))...)
	}
	const anywhere = ""
	errs = append(errs, c.Heal(ctx, anywhere, anywhere))
	errs = append(errs, c.UpdateReplicationSettings(ctx, func(s *replication.Settings) { s.Lag = l.Lag }))

	if err := client.CheckPortOwner(ctx, c.Client()); err != nil {
		return errors.Join(append(errs, err)...)
	}
	api, err := controlapi.ForCluster(c.Client())
	if err != nil {
		return err
	}
	active, err := api.Rules(ctx)
	errs = append(errs, err)
	for _, rule := range active {
		if !slices.Contains(l.KeptRules, rule.ID) {
			_, err := api.RemoveRule(ctx, rule.ID)
			errs = append(errs, err)
		}
	}

	unchanged := slices.DeleteFunc(c.File.Nodes(), func(name string) bool {
		_, changed := l.Changed[name] // such a node may never become ready
		return changed
	})
	_, err = api.OnNodes(ctx, "start", unchanged...) // also resumes paused nodes
	errs = append(errs, err)
	errs = append(errs, l.restoreNodes(ctx, c))
	return errors.Join(append(errs, c.RestoreFaults(ctx, l.Found))...)
}

// restoreNodes undoes the faults add and remove, and completes replace. It only moves directories aside.
func (l *leftovers) restoreNodes(ctx context.Context, c *operate.Cluster) error {
	supervisor, running := process.Supervisor(c.Dir).Find()
	if !running {
		return nil
	}
	if supervisor.WholeCluster {
		c.Program.Runner = console.NodeRunner(c.Client())
	}
	var errs []error
	for name, before := range l.Changed {
		_, exists := c.File.Node(name)
		var err error
		switch {
		case before == nil && exists:
			const deleteDir = false
			_, err = c.Remove(ctx, name, deleteDir)
		case before == nil || before.Remote:
		case exists: // the change was interrupted, so the node may have lost its membership or its files
			const force = true
			_, err = c.Replace(ctx, name, force)
		default:
			_, err = c.Add(ctx, name, before.ReadReplica)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
