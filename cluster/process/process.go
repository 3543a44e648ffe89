package process

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/network"
)

// DefaultFolder is the folder of a command that names none.
const DefaultFolder = ".meridian"

// killTime is how long a process may be there after SIGKILL: the kernel may be busy.
const killTime = 10 * time.Second

// Program is how the processes of a cluster are started: this program, with a command for each role.
type Program struct {
	Path string   // of the executable
	Name string   // what the process calls itself
	Env  []string // nil: this process's
	// Keeper starts and ends the nodes of a cluster that runs in one process; nil: each node has a process of its own.
	Keeper Keeper
	// Network leads to the processes; nil: TCP.
	Network network.Network
}

// Keeper starts and ends single nodes within the process that they share.
type Keeper interface {
	// StartNode starts a node that does not run. It need not answer yet.
	StartNode(ctx context.Context, name string) error
	// EndNode ends a node, in order if that is possible and it is not to be killed. It returns when the node is gone and its role is free.
	EndNode(ctx context.Context, name string, kill bool) error
}

// ThisProgram is the program that runs.
func ThisProgram() (Program, error) {
	path, err := os.Executable()
	if err != nil {
		return Program{}, fmt.Errorf("find this program: %w", err)
	}
	return Program{Path: path, Name: os.Args[0]}, nil
}

// Role is what a process does for a cluster.
type Role struct {
	pid  string   // path of the pid file
	log  string   // path of its output
	exit string   // path of the file that says how it ended; empty: none
	args []string // command, without the folder
	dir  layout.Dir
}

// Node is the role of one node.
func Node(d layout.Dir, name string) Role {
	n := d.Node(name)
	return Role{pid: n.PID(), log: n.Log(), exit: n.Exit(), args: []string{"node", "--name", name}, dir: d}
}

// Front is the role of the front door.
func Front(d layout.Dir) Role {
	return Role{pid: d.FrontPID(), log: d.FrontLog(), args: []string{"front"}, dir: d}
}

// Supervisor is the role of the process that starts the others.
func Supervisor(d layout.Dir) Role {
	return Role{pid: d.SupervisorFile(), log: d.SupervisorLog(), args: []string{"supervise"}, dir: d}
}

// Living counts the processes of a cluster that live, the supervisor and the front door among them.
func Living(d layout.Dir) (n int) {
	for _, r := range append(Left(d), Supervisor(d)) {
		if r.Lives() {
			n++
		}
	}
	return n
}

// Left lists the front door and the nodes that have a pid file, whatever cluster.json says.
func Left(d layout.Dir) []Role {
	roles := []Role{Front(d)}
	files, _ := fs.Glob(os.DirFS(string(d)), "*/*/pid") // fails only on a malformed pattern
	for _, f := range files {
		roles = append(roles, Node(d, strings.TrimSuffix(f, "/pid")))
	}
	return roles
}

// pidFile says which process has a role. Start tells it from a later process with the same pid.
type pidFile struct {
	Format int    `json:"format"`
	PID    int    `json:"pid"`
	Start  string `json:"start"`
	Shared string `json:"shared,omitempty"` // the cluster's folder, where one process has all roles
}

// Known refuses a cluster if a newer program started its supervisor or front door. This program cannot read their pid files, so it would
// take them for dead and start others beside them.
func Known(d layout.Dir) error {
	for _, r := range []Role{Supervisor(d), Front(d)} {
		if err := layout.KnownFormat(r.pid); err != nil {
			return err
		}
	}
	return nil
}

// Process is a live process of a cluster.
type Process struct {
	PID    int
	Paused bool // by SIGSTOP
	Shared bool // it has all roles of its cluster
	start  string
}

func (r Role) read() (f pidFile) {
	b, err := os.ReadFile(r.pid)
	if err != nil || json.Unmarshal(b, &f) != nil {
		return pidFile{}
	}
	return f
}

// Holder returns the pid in the pid file, whether or not that process lives; 0: none.
func (r Role) Holder() int { return r.read().PID }

// NoteEnd writes down how a node's process ended, unless another one has its place by now.
func (r Role) NoteEnd(pid, code int) error {
	unlock, err := r.dir.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	if r.Holder() != pid {
		return nil
	}
	f := layout.ExitFile{Format: layout.Format, PID: pid, Code: code, At: time.Now().UTC().Format(time.RFC3339)}
	return layout.WriteFile(r.exit, f, 0o644)
}

// Fail gives up the role of a node that ended by itself while its process goes on. Then the node looks like one whose own process ended.
func (r Role) Fail(code int) error {
	ended := pidFile{Format: layout.Format, PID: os.Getpid()} // without a start time it matches no process
	if err := layout.WriteFile(r.pid, ended, 0o644); err != nil {
		return err
	}
	return r.NoteEnd(ended.PID, code)
}

// ExitCode returns how the last process ended, if its parent saw that.
func (r Role) ExitCode() (code int, ok bool) {
	var f layout.ExitFile
	b, err := os.ReadFile(r.exit)
	if err != nil || json.Unmarshal(b, &f) != nil || f.PID != r.Holder() {
		return 0, false
	}
	return f.Code, true
}

// goneEvery is how often a process looks whether its cluster is still there.
const goneEvery = 500 * time.Millisecond

// removed is that the folder of a process is gone.
type removed struct{ error }

// Removed says whether a context of WhileThere ended because the folder was removed; nil: it did not.
func Removed(ctx context.Context) error {
	if gone, ok := errors.AsType[removed](context.Cause(ctx)); ok {
		return gone
	}
	return nil
}

// WhileThere returns a context that ends with ctx, and when the folder is removed in which the process of the role works: the cluster's, or that
// of its node. The pid file is gone with the folder, so no command could find the process to end it. Meanwhile the role's log is kept short.
func (r Role) WhileThere(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	name, isNode := argument(r.args, "--name")
	own, err := layout.ReadNode(r.dir.Node(name))
	isNode = isNode && err == nil
	go func() {
		tick := time.NewTicker(goneEvery)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				if _, err := os.Stat(r.dir.ClusterFile()); errors.Is(err, fs.ErrNotExist) {
					cancel(removed{fmt.Errorf("%s was removed while the cluster ran", r.dir)})
				} else if now, err := layout.ReadNode(r.dir.Node(name)); isNode && (errors.Is(err, fs.ErrNotExist) || err == nil && now.ID != own.ID) {
					cancel(removed{fmt.Errorf("%s was removed while the node ran", r.dir.Node(name))})
				}
				_ = r.trimLog() // the next look tries again
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}

// trimLog moves the lines of a log that has grown long to the file beside it. Who writes to the log goes on at its beginning, for they all append.
func (r Role) trimLog() error {
	info, err := os.Stat(r.log)
	if err != nil || info.Size() <= maxLogBytes {
		return nil // there may be none
	}
	in, err := os.Open(r.log)
	if err != nil {
		return err
	}
	defer in.Close()
	old, err := os.OpenFile(r.log+".old", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o640)
	if err == nil {
		_, err = io.Copy(old, in)
		err = errors.Join(err, old.Close())
	}
	return errors.Join(err, os.Truncate(r.log, 0)) // also on a full disk, which needs it most
}

// Find returns the process that has the role, if it lives and is ours.
func (r Role) Find() (Process, bool) { return r.find(r.read()) }

// Ended says whether a process had the role and is gone without having given it up. Find and Holder cannot tell that
// together: the process may be started between the two.
func (r Role) Ended() bool {
	f := r.read()
	_, lives := r.find(f)
	return f.PID != 0 && !lives
}

func (r Role) find(f pidFile) (Process, bool) {
	if f.PID < 1 { // 1 is the first process of a container
		return Process{}, false
	}
	p, ok := look(f.PID)
	shared := f.Shared != ""
	if !ok || p.Start != f.Start || shared && !sameFile(f.Shared, string(r.dir)) || !shared && !r.fits(p) {
		return Process{}, false
	}
	return Process{PID: f.PID, start: f.Start, Paused: p.Paused, Shared: shared}, true
}

// look is Look, which asks about this process once: where it runs all nodes, commands ask for each of them many times a second.
func look(pid int) (Sighting, bool) {
	if pid == os.Getpid() {
		if self := seenSelf.Load(); self != nil {
			return *self, true
		}
	}
	p, ok := Look(pid)
	if ok && pid == os.Getpid() {
		seenSelf.Store(&p)
	}
	return p, ok
}

var seenSelf atomic.Pointer[Sighting]

// Lives says whether a process has the role.
func (r Role) Lives() bool {
	_, ok := r.Find()
	return ok
}

// Runs says whether a process has the role and is not paused.
func (r Role) Runs() bool {
	p, ok := r.Find()
	return ok && !p.Paused
}

// fits says whether a process works in this role on this folder. One without a command line was just started: its pid and
// its start are all that can be compared, and the caller has done that.
func (r Role) fits(p Sighting) bool {
	if len(p.Args) == 0 {
		return true
	}
	folder, ok := argument(p.Args, "--data")
	if !ok {
		folder = DefaultFolder
	}
	if !filepath.IsAbs(folder) && p.Dir != "" { // the system does not show the working directory of a node's process
		folder = filepath.Join(p.Dir, folder)
	}
	if filepath.IsAbs(folder) && !sameFile(folder, string(r.dir)) {
		return false
	}
	if name, ok := argument(r.args, "--name"); ok {
		got, _ := argument(p.Args, "--name")
		return got == name && slices.Contains(p.Args, "node")
	}
	if r.args[0] == "supervise" { // `up` in the foreground supervises too
		return slices.Contains(p.Args, "supervise") || slices.Contains(p.Args, "up")
	}
	return slices.Contains(p.Args, r.args[0])
}

func sameFile(a, b string) bool {
	ia, err := os.Stat(a)
	if err != nil {
		return false
	}
	ib, err := os.Stat(b)
	return err == nil && os.SameFile(ia, ib)
}

// argument returns the value of a flag on a command line.
func argument(args []string, flag string) (string, bool) {
	for i, a := range args {
		if v, ok := strings.CutPrefix(a, flag+"="); ok {
			return v, true
		}
		if a == flag && i+1 < len(args) {
			return args[i+1], true
		}
	}
	return "", false
}

// Sighting is what the operating system says about a process.
type Sighting struct {
	Start  string   // when it started, in the system's own form
	Args   []string // none: it was started a moment ago, and its program is being loaded
	Dir    string   // its working directory, where the system tells
	Paused bool
}

// Claim gives the role to the process that calls it. It fails if another one has it.
func (r Role) Claim() error { return r.claim("") }

// Share is Claim for a process that takes all roles of its cluster.
func (r Role) Share() error { return r.claim(string(r.dir)) }

func (r Role) claim(shared string) error {
	if p, ok := r.Find(); ok && p.PID != os.Getpid() {
		return fmt.Errorf("%s is at work already, as process %d", strings.Join(r.args, " "), p.PID)
	}
	return r.give(os.Getpid(), shared)
}

// give writes the pid file of the role for a process. A process that just started may not show its final command line yet, so only its
// start time is read. A process that has ended already gets a pid file, too. Without a start time the file matches no process, so the
// role counts as ended.
func (r Role) give(pid int, shared string) error {
	p, _ := Look(pid)
	return layout.WriteFile(r.pid, pidFile{Format: layout.Format, PID: pid, Start: p.Start, Shared: shared}, 0o644)
}

// Release removes the pid file. No process of this role should run then.
func (r Role) Release() error {
	if err := os.Remove(r.pid); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// startMark begins the line of a log that a start writes.
const startMark = "--- start "

// Start starts a process in the role, its output appended to its log. It gets a session of its own, not only a
// process group: otherwise the end of its parent would hang up a paused one.
func (r Role) Start(p Program) (*exec.Cmd, error) {
	log, err := os.OpenFile(r.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	// What follows belongs to this start: its reasons are not mixed with those of an earlier one.
	fmt.Fprintf(log, "%s%s\n", startMark, time.Now().UTC().Format(time.RFC3339))
	args := append(slices.Clone(r.args), "--data", string(r.dir))
	cmd := &exec.Cmd{
		Path: p.Path, Args: append([]string{p.Name}, args...), Env: withClearedMemory(p.Env),
		Stdout: log, Stderr: log,
		SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", strings.Join(r.args, " "), err)
	}
	if err := r.give(cmd.Process.Pid, ""); err != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		return nil, err
	}
	return cmd, nil
}

// maxLogBytes is how long a log may grow, in bytes: as much of what was before it stays, too.
const maxLogBytes = 32 << 20

// KeepLog makes a node on a machine that joined write its log into its folder, too, where the cluster's commands look for it. Elsewhere
// Start does that.
func (r Role) KeepLog(out io.Writer) (_ io.Writer, end func(), err error) {
	if _, err := os.Stat(r.dir.Joined()); err != nil {
		return out, func() {}, nil
	}
	f, err := os.OpenFile(r.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return nil, nil, err
	}
	return io.MultiWriter(out, f), func() { f.Close() }, nil
}

// Become makes this process the one that has the role, with a command line that says so. It returns only if that fails.
func (r Role) Become(p Program) error {
	args := append(append([]string{p.Name}, r.args...), "--data", string(r.dir))
	return fmt.Errorf("start %s: %w", strings.Join(r.args, " "), syscall.Exec(p.Path, args, withClearedMemory(p.Env)))
}

// Holder is the command of the process that pauses a node.
const Holder = "holder"

// Hold starts the process that pauses this one, a node, and keeps its port open meanwhile.
func (r Role) Hold(port *os.File) error {
	p, err := ThisProgram()
	if err != nil {
		return err
	}
	name, _ := argument(r.args, "--name")
	cmd := &exec.Cmd{
		Path: p.Path, Args: []string{p.Name, Holder, "--name", name, "--pid", strconv.Itoa(os.Getpid()), "--data", string(r.dir)},
		Stderr: os.Stderr, ExtraFiles: []*os.File{port},
		SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // the process reports its errors by itself
	return nil
}

// HeldPort is that port, in the process that Hold started.
func HeldPort() (net.Listener, error) {
	port := os.NewFile(3, "port") // the first after stdin, stdout and stderr
	defer port.Close()
	l, err := net.FileListener(port)
	if err != nil {
		return nil, fmt.Errorf("only a node starts this: %w", err)
	}
	return l, nil
}

// withClearedMemory returns an environment (nil: this process's) in which Go overwrites the memory that it frees, so that plaintexts and
// keys do not stay there.
func withClearedMemory(env []string) []string {
	if env == nil {
		env = os.Environ()
	}
	settings := "clobberfree=1"
	for _, v := range env {
		if had, ok := strings.CutPrefix(v, "GODEBUG="); ok {
			settings = had + "," + settings
		}
	}
	return append(slices.Clone(env), "GODEBUG="+settings)
}

// LastWords returns the last lines that the newest process of the role wrote to its log, indented for an error message.
func (r Role) LastWords() string {
	const lines = 5
	b, err := os.ReadFile(r.log)
	if err != nil {
		return "  (" + err.Error() + ")"
	}
	text := "\n" + string(b)
	if i := strings.LastIndex(text, "\n"+startMark); i >= 0 {
		text = text[i+1:]
	}
	_, text, _ = strings.Cut(strings.TrimSuffix(text, "\n"), "\n")
	said := strings.Split(text, "\n")
	return "  " + strings.Join(said[max(0, len(said)-lines):], "\n  ")
}

// has says whether a process that was found still has the role.
func (r Role) has(p Process) bool {
	now, ok := r.Find()
	return ok && now.PID == p.PID && now.start == p.start
}

// Signal sends a signal to a process that is still the one that was found.
func (r Role) Signal(p Process, s syscall.Signal) error {
	if !r.has(p) {
		return os.ErrProcessDone
	}
	return syscall.Kill(p.PID, s)
}

// Await waits until a process is gone, at most for so long.
func (r Role) Await(p Process, d time.Duration) bool {
	return Poll(d, func() bool {
		now, ok := Look(p.PID)
		return !ok || now.Start != p.start
	})
}

// Terminate asks a process to end (SIGTERM), and says whether it did in time.
func (r Role) Terminate(p Process, within time.Duration) bool {
	if r.Signal(p, syscall.SIGTERM) != nil {
		return !r.has(p)
	}
	if p.Paused {
		_ = r.Signal(p, syscall.SIGCONT)
	}
	return r.Await(p, within)
}

// Kill ends a process at once (SIGKILL), and says whether it is gone.
func (r Role) Kill(p Process) bool {
	_ = r.Signal(p, syscall.SIGKILL)
	return r.Await(p, killTime)
}

// Poll asks until the answer is yes, at most for so long.
func Poll(d time.Duration, done func() bool) bool {
	for deadline := time.Now().Add(d); !done(); {
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(20 * time.Millisecond)
	}
	return true
}
