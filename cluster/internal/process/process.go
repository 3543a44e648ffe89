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

	"github.com/meridian-kms/meridian/cluster/internal/process/nodelog"
	"github.com/meridian-kms/meridian/internal/inherit"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/forward"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// DefaultDataDir is the data directory used when --data is not given.
const DefaultDataDir = ".meridian"

// killTimeout is how long to wait for a process to exit after SIGKILL.
const killTimeout = 10 * time.Second

// Program describes how to start a cluster's processes: one executable, with a subcommand per role.
type Program struct {
	Path string   // path of the executable
	Name string   // argv[0] of the new process
	Env  []string // environment; nil inherits this process's
	// Runner runs the nodes of a single-process cluster. If it is nil, each node is a separate
	// process.
	Runner NodeRunner
	// Network is used to connect to the cluster's processes. Nil means TCP.
	Network network.Network
	// LocalNodes lists the nodes that run in this process. It may be nil.
	LocalNodes *forward.LocalNodes
}

// NodeRunner starts and stops individual nodes that share one process.
type NodeRunner interface {
	// StartNode starts a stopped node. It may return before the node serves requests.
	StartNode(ctx context.Context, name string) error
	// EndNode stops a node, gracefully unless kill is set. It returns once the node has stopped and
	// its pid file is removed.
	EndNode(ctx context.Context, name string, kill bool) error
}

// ThisProgram returns the Program for the running executable.
func ThisProgram() (Program, error) {
	path, err := os.Executable()
	if err != nil {
		return Program{}, fmt.Errorf("locate the running executable: %w", err)
	}
	return Program{Path: path, Name: os.Args[0]}, nil
}

// Role identifies one process of a cluster (supervisor, gateway or node) and its files.
type Role struct {
	pid  string   // path of the pid file
	log  string   // path of the log file
	exit string   // path of the exit status file; empty if the role has none
	args []string // subcommand and flags, without --data
	dir  layout.Dir
}

// Node returns the role of the named node.
func Node(d layout.Dir, name string) Role {
	n := d.Node(name)
	return Role{pid: n.PID(), log: n.Log(), exit: n.Exit(), args: []string{"node", "--name", name}, dir: d}
}

// Gateway returns the role of the gateway, which routes requests to Regions.
func Gateway(d layout.Dir) Role {
	return Role{pid: d.GatewayPID(), log: d.GatewayLog(), args: []string{"front"}, dir: d}
}

// Supervisor returns the role of the process that starts the gateway and the nodes.
func Supervisor(d layout.Dir) Role {
	return Role{pid: d.SupervisorFile(), log: d.SupervisorLog(), args: []string{"supervise"}, dir: d}
}

// CountAlive counts a cluster's live processes, including the supervisor and the gateway.
func CountAlive(d layout.Dir) (n int) {
	for _, r := range append(ChildRoles(d), Supervisor(d)) {
		if r.Alive() {
			n++
		}
	}
	return n
}

// ChildRoles returns the gateway and every node that has a pid file, including nodes that
// cluster.json no longer lists.
func ChildRoles(d layout.Dir) []Role {
	roles := []Role{Gateway(d)}
	files, _ := fs.Glob(os.DirFS(string(d)), "*/*/pid") // fails only on a malformed pattern
	for _, f := range files {
		roles = append(roles, Node(d, strings.TrimSuffix(f, "/pid")))
	}
	return roles
}

// CheckFormat returns an error if a newer release started the cluster's supervisor or gateway.
// This binary cannot parse their pid files, so it would consider them dead and start duplicates.
func CheckFormat(d layout.Dir) error {
	for _, r := range []Role{Supervisor(d), Gateway(d)} {
		if err := layout.KnownFormat(r.pid); err != nil {
			return err
		}
	}
	return nil
}

// Process is a live process of a cluster.
type Process struct {
	PID          int
	Paused       bool // stopped by SIGSTOP
	WholeCluster bool // this one process runs the whole cluster

	start          string // from the pid file
	inspectedStart string // differs from start if ps has printed it in another time zone
}

// Holder returns the PID in the role's pid file, alive or not, or 0 if there is no pid file.
func (r Role) Holder() int { return r.read().PID }

// RecordExit writes a node's exit code to its exit status file, unless the pid file already names a
// different process.
func (r Role) RecordExit(pid, code int) error {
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

// Fail records that a node of a single-process cluster stopped with an exit code. Afterwards the
// node appears to status commands as if its own process had exited.
func (r Role) Fail(code int) error {
	ended := pidFile{Format: layout.Format, PID: os.Getpid()} // no start time, so it matches no live process
	if err := layout.WriteFile(r.pid, ended, 0o644); err != nil {
		return err
	}
	r.dropLock()
	return r.RecordExit(ended.PID, code)
}

// ExitCode returns the exit code of the role's last process, if its parent recorded one.
func (r Role) ExitCode() (code int, ok bool) {
	var f layout.ExitFile
	b, err := os.ReadFile(r.exit)
	if err != nil || json.Unmarshal(b, &f) != nil || f.PID != r.Holder() {
		return 0, false
	}
	return f.Code, true
}

// trimLog rotates a log larger than maxLogBytes by copying it to a ".old" file and truncating it.
// Writers use O_APPEND, so they continue at the start of the file.
func (r Role) trimLog() error {
	info, err := os.Stat(r.log)
	if err != nil || info.Size() <= maxLogBytes {
		return nil // the log may not exist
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
	return errors.Join(err, os.Truncate(r.log, 0)) // truncate even if the copy failed on a full disk
}

// Find returns the live process that the role's pid file names, if there is one.
func (r Role) Find() (Process, bool) {
	f := r.read()
	if !r.isAliveAs(f) {
		return Process{}, false
	}
	info, _ := inspectCached(f.PID) // a process that cannot be inspected counts as not paused
	return Process{
		PID:            f.PID,
		start:          f.Start,
		inspectedStart: info.Start,
		Paused:         info.Paused,
		WholeCluster:   f.Shared != "",
	}, true
}

// Ended reports whether the role's process exited and left its pid file behind. It reads the file
// once; calling Find and then Holder would race with a process start.
func (r Role) Ended() bool {
	f := r.read()
	return f.PID != 0 && !r.isAliveAs(f)
}

// isAliveAs reports whether the process that f names is alive and has this role.
func (r Role) isAliveAs(f pidFile) bool {
	if f.PID < 1 { // PID 1 is valid in a container
		return false
	}
	// A single-process cluster needs no lock to recognize itself, and a simulated crash copies its pid files.
	isSelf := f.Shared != "" && f.PID == os.Getpid()
	if f.Lock != nil && f.Lock.Namespace == pidNamespace() && !isSelf {
		if !sameFile(f.Lock.Dir, string(r.dir)) { // the file is in a copy of the data directory
			return false
		}
		if f.locked {
			return true
		}
	}

	// A free lock does not prove death, because some file systems hide a lock from other processes.
	p, ok := inspectCached(f.PID)
	switch {
	case !ok || p.Start != f.Start:
		return false
	case f.Shared != "":
		return sameFile(f.Shared, string(r.dir))
	}
	return r.matches(p)
}

// inspectCached is Inspect with the result cached for the current process, which a single-process
// cluster looks up many times per second for each node.
func inspectCached(pid int) (Info, bool) {
	if pid == os.Getpid() {
		if self := selfInfo.Load(); self != nil {
			return *self, true
		}
	}
	p, ok := Inspect(pid)
	if ok && pid == os.Getpid() {
		selfInfo.Store(&p)
	}
	return p, ok
}

var selfInfo atomic.Pointer[Info]

// Alive reports whether the role has a live process.
func (r Role) Alive() bool { return r.isAliveAs(r.read()) }

// Running reports whether the role has a live process that is not paused.
func (r Role) Running() bool {
	p, ok := r.Find()
	return ok && !p.Paused
}

// matches reports whether a process's command line names this role and data directory. An exiting
// process has no command line and matches: it may still hold the role's ports, a signal cannot harm
// it, and the caller has already compared its PID and start time.
func (r Role) matches(info Info) bool {
	if len(info.Args) == 0 {
		return true
	}
	dataDir, ok := flagValue(info.Args, "--data")
	if !ok {
		dataDir = DefaultDataDir
	}
	if !filepath.IsAbs(dataDir) && info.Dir != "" { // the kernel hides a node's working directory
		dataDir = filepath.Join(info.Dir, dataDir)
	}
	if filepath.IsAbs(dataDir) && !sameFile(dataDir, string(r.dir)) {
		return false
	}
	if name, ok := flagValue(r.args, "--name"); ok {
		got, _ := flagValue(info.Args, "--name")
		return got == name && slices.Contains(info.Args, "node")
	}
	if r.args[0] == "supervise" { // a foreground `meridian up` is also a supervisor
		return slices.Contains(info.Args, "supervise") || slices.Contains(info.Args, "up")
	}
	return slices.Contains(info.Args, r.args[0])
}

func sameFile(a, b string) bool {
	ia, err := os.Stat(a)
	if err != nil {
		return false
	}
	ib, err := os.Stat(b)
	return err == nil && os.SameFile(ia, ib)
}

// flagValue returns the value of a flag in args, given as "--flag value" or "--flag=value".
func flagValue(args []string, flag string) (string, bool) {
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

// Info holds the details that the operating system reports about a process.
type Info struct {
	Start  string   // start time, in an OS-specific format
	Args   []string // command line; empty if the process is exiting
	Dir    string   // working directory; empty if unavailable
	Paused bool
}

// Claim writes the role's pid file for the calling process. It fails if another live process holds
// the role.
func (r Role) Claim() error { return r.claim("") }

// Share writes the role's pid file like Claim, for a single process that runs the supervisor,
// gateway and all nodes of its cluster.
func (r Role) Share() error { return r.claim(string(r.dir)) }

func (r Role) claim(shared string) error {
	if f := r.read(); r.isAliveAs(f) {
		if f.PID != os.Getpid() {
			return fmt.Errorf("%s is already running as process %d", strings.Join(r.args, " "), f.PID)
		}
		if f.locked && f.Shared == shared {
			return nil
		}
	}
	file, err := r.createLocked()
	if err != nil {
		return err
	}
	if err := r.publish(file, os.Getpid(), shared); err != nil {
		discard(file)
		return err
	}
	r.dropLock()
	claimed.Store(r.pid, file)
	return nil
}

// StartedIn reports whether the role belongs to a single-process cluster whose working directory is dir.
func (r Role) StartedIn(dir string) bool { return sameFile(r.read().WorkDir, dir) }

// Release removes the role's pid file. The role's process should have stopped first.
func (r Role) Release() error {
	if err := os.Remove(r.pid); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	r.dropLock()
	return nil
}

// Start starts the role's process and appends its output to the role's log. The process gets its
// own session (setsid): in a mere process group, a paused process would get SIGHUP when its parent
// exits. It inherits none of this process's descriptors.
func (r Role) Start(p Program) (*exec.Cmd, error) {
	log, err := os.OpenFile(r.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	// Mark the start of this run, so that LogTail omits errors from earlier runs.
	nodelog.MarkStart(log)
	// The process inherits the locked pid file, so it counts as alive before it has run any code. As standard
	// input, the file reads as empty, and the process's own children do not inherit it.
	locked, err := r.createLocked()
	if err != nil {
		return nil, err
	}
	defer discard(locked)
	args := append(slices.Clone(r.args), "--data", string(r.dir))
	cmd := &exec.Cmd{
		Path: p.Path, Args: append([]string{p.Name}, args...), Env: withClobberFree(p.Env),
		Stdin: locked, Stdout: log, Stderr: log,
		SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	inherit.Withhold(cmd)
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", strings.Join(r.args, " "), err)
	}
	if err := r.publish(locked, cmd.Process.Pid, ""); err != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		return nil, err
	}
	return cmd, nil
}

// maxLogBytes is the size at which a log is rotated. One previous log is kept.
const maxLogBytes = 32 << 20

// TeeLog returns a writer that writes to out and, if this host joined a cluster remotely, also to
// the node's log file, so that `meridian logs` can find the output. On other hosts it returns out,
// because Start already redirects output to that file.
func (r Role) TeeLog(out io.Writer) (_ io.Writer, end func(), err error) {
	if _, err := os.Stat(r.dir.JoinedCert()); err != nil {
		return out, func() {}, nil
	}
	f, err := os.OpenFile(r.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return nil, nil, err
	}
	return io.MultiWriter(out, f), func() { f.Close() }, nil
}

// Exec replaces the current process with the role's command (execve), so that its command line
// matches the role. It returns only on failure.
func (r Role) Exec(p Program) error {
	args := append(append([]string{p.Name}, r.args...), "--data", string(r.dir))
	return fmt.Errorf("start %s: %w", strings.Join(r.args, " "), syscall.Exec(p.Path, args, withClobberFree(p.Env)))
}

// Holder is the subcommand of the helper process that pauses a node with SIGSTOP.
const Holder = "holder"

// Hold starts a helper process that pauses the calling node with SIGSTOP, for `meridian pause` on
// a remote node. The helper inherits the node's listening socket (port), on which it waits for the
// request to resume.
func (r Role) Hold(port *os.File) error {
	p, err := ThisProgram()
	if err != nil {
		return err
	}
	name, _ := flagValue(r.args, "--name")
	pid := strconv.Itoa(os.Getpid())
	cmd := &exec.Cmd{
		Path:        p.Path,
		Args:        []string{p.Name, Holder, "--name", name, "--pid", pid, "--data", string(r.dir)},
		Stderr:      os.Stderr,
		ExtraFiles:  []*os.File{port},
		SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	inherit.Withhold(cmd)
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // the helper reports its own errors on stderr
	return nil
}

// HeldPort returns the listener inherited by the helper process that [Role.Hold] started.
func HeldPort() (net.Listener, error) {
	port := os.NewFile(3, "port") // first descriptor after stdin, stdout and stderr
	defer port.Close()
	l, err := net.FileListener(port)
	if err != nil {
		return nil, fmt.Errorf("no inherited listener (this command is only for use by a node): %w", err)
	}
	return l, nil
}

// withClobberFree adds GODEBUG=clobberfree=1 to env (nil means this process's environment). The Go
// runtime then overwrites freed memory, so plaintexts and keys do not linger in the heap.
func withClobberFree(env []string) []string {
	if env == nil {
		env = os.Environ()
	}
	settings := "clobberfree=1"
	for _, v := range env {
		if existing, ok := strings.CutPrefix(v, "GODEBUG="); ok {
			settings = existing + "," + settings
		}
	}
	return append(slices.Clone(env), "GODEBUG="+settings)
}

// LogTail returns the last log lines of the role's most recent run, indented for an error message.
func (r Role) LogTail() string {
	const lines = 5
	b, err := os.ReadFile(r.log)
	if err != nil {
		return "  (" + err.Error() + ")"
	}
	text := "\n" + string(b)
	if i := strings.LastIndex(text, "\n"+nodelog.StartMarker); i >= 0 {
		text = text[i+1:]
	}
	_, text, _ = strings.Cut(strings.TrimSuffix(text, "\n"), "\n")
	logLines := strings.Split(text, "\n")
	return "  " + strings.Join(logLines[max(0, len(logLines)-lines):], "\n  ")
}

// heldBy reports whether p, an earlier result of Find, still holds the role.
func (r Role) heldBy(p Process) bool {
	f := r.read()
	return f.PID == p.PID && f.Start == p.start && r.isAliveAs(f)
}

// Signal sends s to p. It returns [os.ErrProcessDone] if p no longer holds the role.
func (r Role) Signal(p Process, s syscall.Signal) error {
	if !r.heldBy(p) {
		return os.ErrProcessDone
	}
	return syscall.Kill(p.PID, s)
}

// Await waits up to d for p to exit and reports whether it did.
func (r Role) Await(p Process, d time.Duration) bool {
	return Poll(d, func() bool {
		if r.heldBy(p) {
			return false
		}
		// A process may give up its role before it has closed its ports and stores.
		now, ok := Inspect(p.PID)
		return !ok || now.Start != p.inspectedStart
	})
}

// Terminate sends SIGTERM to p, resuming it if paused, and reports whether it exited in time.
func (r Role) Terminate(p Process, within time.Duration) bool {
	if r.Signal(p, syscall.SIGTERM) != nil {
		return !r.heldBy(p)
	}
	if p.Paused {
		_ = r.Signal(p, syscall.SIGCONT)
	}
	return r.Await(p, within)
}

// Kill sends SIGKILL to p and reports whether it exited.
func (r Role) Kill(p Process) bool {
	_ = r.Signal(p, syscall.SIGKILL)
	return r.Await(p, killTimeout)
}

// Poll calls done every 20 ms until it returns true or d elapses, and returns the last result.
func Poll(d time.Duration, done func() bool) bool {
	for deadline := time.Now().Add(d); !done(); {
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(20 * time.Millisecond)
	}
	return true
}
