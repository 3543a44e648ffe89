// Package tfstate looks after the local Terraform states around the runs of `meridian explore` and `meridian chaos`.
// Each run has an empty server, so it must begin without a state.
//
// A [Guard] removes the states that the runs have created, and holds Terraform's own lock on those that were there
// before. Package tfguard protects the keys of any state. The lock covers what a server cannot recognize, such as
// aliases and other services' resources, but only in the states that the Guard finds.
//
// The user, or another search, may create a state meanwhile. A path therefore belongs to the runs only once the state
// there has named a key whose random ID a run's server has generated. Even there, a state with only other keys stays.
package tfstate

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/meridian-kms/meridian/cluster/internal/tfguard"
	"github.com/meridian-kms/meridian/internal/shellquote"
)

const (
	stateSuffix  = ".tfstate"
	backupSuffix = ".backup"
	// lockFailure is part of the error with which Terraform and OpenTofu reject a locked state.
	lockFailure = "Error acquiring the state lock"
)

// ErrChangedState means that the program, or the user, has changed a state despite the lock.
var ErrChangedState = errors.New("a Terraform state has changed during the test")

// ErrLeftState means that a run has probably begun with the state of an earlier one.
var ErrLeftState = errors.New("a Terraform state has outlasted a run, and was used again")

// A Guard protects the states in the directories that a program may use.
type Guard struct {
	dirs          []string
	workspaceDirs []string // each has a subdirectory for a workspace
	states        []string // those that a backend names, which may be anywhere and have any name
	runsTerraform bool     // the commands or their scripts name it

	users   map[string]*saved  // the states from before, and their backups, by path
	own     map[string]bool    // the paths of the states that the runs have created
	unknown map[string]summary // the other new states, as the previous Reset has left them, by path

	mu     sync.Mutex
	keyIDs map[string]bool // of the keys that the runs have created
}

// A summary is the part of a state that a Guard reads.
type summary struct {
	Lineage   string // identifies a state from its creation on
	Serial    int    // counts its changes
	Resources []resource
	Outputs   map[string]struct{}
}

type resource struct{ Mode, Type string }

// saved is a file of the user's.
type saved struct {
	text []byte
	mode fs.FileMode
	// file holds the lock. It is nil if another process has that, and may therefore change the file. Closing any
	// descriptor of a file releases this process's lock on it, so the Guard reads it only through this one.
	file *os.File
}

// Protect locks the states that commands may use, which are shell commands or single arguments. It returns
// [tfguard.ErrUsersState] if one is remote. Otherwise the caller must call Close.
func Protect(commands []string) (*Guard, error) {
	named, runsTerraform := namedDirs(commands)
	if runsTerraform {
		if err := checkBackends(named); err != nil {
			return nil, err
		}
	}

	g := &Guard{dirs: append(named, moduleDirs()...), runsTerraform: runsTerraform}
	g.states, g.workspaceDirs = configuredPaths(g.dirs)
	for _, dir := range g.dirs {
		g.workspaceDirs = append(g.workspaceDirs, filepath.Join(dir, "terraform.tfstate.d"))
	}
	g.users = map[string]*saved{}
	g.own = map[string]bool{}
	g.unknown = map[string]summary{}
	g.keyIDs = map[string]bool{}
	for _, path := range g.files() {
		g.users[path] = lock(path)
	}
	return g, nil
}

// KeyCreated notes that a run's server has generated a key ID. The ID of a seeded key is no evidence, because other
// servers may have it too. KeyCreated is safe for concurrent use.
func (g *Guard) KeyCreated(id string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.keyIDs[id] = true
}

// files returns the states and their backups, in all workspaces.
func (g *Guard) files() (paths []string) {
	add := func(path string) {
		if resolved, err := filepath.EvalSymlinks(path); err == nil {
			paths = append(paths, resolved)
		}
	}
	addStates := func(dir string, names []string) {
		for _, name := range names {
			if strings.HasSuffix(strings.TrimSuffix(name, backupSuffix), stateSuffix) {
				add(filepath.Join(dir, name))
			}
		}
	}

	for _, dir := range g.dirs {
		names, _ := fs.Glob(os.DirFS(dir), "*.tfstate*") // fails only on a malformed pattern
		addStates(dir, names)
	}
	for _, dir := range g.workspaceDirs {
		names, _ := fs.Glob(os.DirFS(dir), "*/*.tfstate*")
		addStates(dir, names)
	}
	for _, path := range g.states {
		add(path)
		add(path + backupSuffix)
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

func lock(path string) *saved {
	f, err := os.Open(path)
	if err != nil {
		return &saved{}
	}
	// A read lock suffices to exclude Terraform, and lets two searches share a directory.
	lockErr := syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_RDLCK})
	info, statErr := f.Stat()
	text, readErr := io.ReadAll(f)
	if errors.Join(lockErr, statErr, readErr) != nil {
		f.Close()
		return &saved{}
	}
	return &saved{text: text, mode: info.Mode().Perm(), file: f}
}

// isIntact reports whether path still names the saved file, with the same contents.
func (s *saved) isIntact(path string) bool {
	now, nowErr := os.Stat(path)
	held, heldErr := s.file.Stat()
	if nowErr != nil || heldErr != nil || !os.SameFile(now, held) {
		return false
	}
	text, err := io.ReadAll(io.NewSectionReader(s.file, 0, held.Size()))
	return err == nil && bytes.Equal(text, s.text)
}

// Reset removes the states that the runs have created. It returns an error if one of the user's was removed or changed,
// and ErrLeftState if a state that it had to leave has been used again.
func (g *Guard) Reset() (err error) {
	for path, s := range g.users {
		if s.file != nil && !s.isIntact(path) {
			err = errors.Join(err, g.rescue(path, s))
		}
	}
	return errors.Join(err, g.removeOwn())
}

// rescue keeps the saved contents of a file of the user's that is no longer intact. It overwrites nothing, because the
// change may be the user's own.
func (g *Guard) rescue(path string, s *saved) error {
	s.file.Close()
	g.users[path] = &saved{}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, s.mode)
	changed := errors.Is(err, fs.ErrExist)
	if changed {
		f, err = os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*"+backupSuffix)
	}
	if err == nil {
		_, err = f.Write(s.text)
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if err != nil {
		return fmt.Errorf("keep the earlier contents of %s: %w", path, err)
	}
	if !changed {
		g.users[path] = lock(path)
	}

	switch {
	case strings.HasSuffix(path, backupSuffix):
		return nil
	case changed:
		return fmt.Errorf("%w: %s. Its earlier contents are in %s. If the command has changed it, move them back, "+
			"and use a copy of the module without the state", ErrChangedState, path, f.Name())
	}
	return usersStateError(path)
}

// removeOwn removes the states that the runs have created, with their backups.
func (g *Guard) removeOwn() (err error) {
	created := map[string][]byte{}
	for _, path := range g.files() {
		if g.users[path] != nil {
			continue
		}
		s := lock(path)
		if s.file == nil { // no run is in progress, so someone else is using it
			continue
		}
		s.file.Close()
		created[path] = s.text
		if g.namesCreatedKey(s.text) { // after `terraform destroy`, only the backup does
			g.own[strings.TrimSuffix(path, backupSuffix)] = true
		}
	}

	for path, text := range created {
		isOwn := g.own[strings.TrimSuffix(path, backupSuffix)] && (g.namesCreatedKey(text) || !managesKey(text))
		if !isOwn {
			err = errors.Join(err, g.checkUnknown(path, text))
			continue
		}
		err = errors.Join(err, os.Remove(path))
		_ = os.Remove(filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".lock.info")) // a killed run leaves it
	}
	return err
}

var keyID = regexp.MustCompile(`mrk-[0-9a-f]{32}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)

func (g *Guard) namesCreatedKey(text []byte) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.ContainsFunc(keyID.FindAll(text, -1), func(id []byte) bool { return g.keyIDs[string(id)] })
}

// managesKey reports whether a state has a key as a resource, rather than as a data source.
func managesKey(text []byte) bool {
	var state summary
	_ = json.Unmarshal(text, &state) // a killed run can leave half a file
	return slices.ContainsFunc(state.Resources, func(r resource) bool {
		return r.Mode == "managed" && strings.HasPrefix(r.Type, "aws_kms_") && strings.HasSuffix(r.Type, "_key")
	})
}

// checkUnknown handles a new file that may or may not be a run's. It stays, unless it is a state with nothing to lose,
// as Terraform leaves one if its first resource fails.
func (g *Guard) checkUnknown(path string, text []byte) error {
	var now summary
	if !g.runsTerraform || strings.HasSuffix(path, backupSuffix) || json.Unmarshal(text, &now) != nil {
		return nil
	}
	if now.Lineage != "" && len(now.Resources) == 0 && len(now.Outputs) == 0 {
		return os.Remove(path)
	}

	before, seen := g.unknown[path]
	g.unknown[path] = now
	if !seen || before.Lineage != now.Lineage || before.Serial == now.Serial {
		return nil
	}
	return fmt.Errorf("%w. It names no key that a run has created, so it may be yours. If the command writes it, "+
		"run `%s` now, and add that command to --setup", ErrLeftState, shellquote.Join("rm", "-f", path))
}

// Explain returns [tfguard.ErrUsersState] if the output of a failed run shows that Terraform has met one of the locks.
func (g *Guard) Explain(output string) error {
	states := slices.DeleteFunc(slices.Sorted(maps.Keys(g.users)), func(path string) bool {
		return strings.HasSuffix(path, backupSuffix)
	})
	if len(states) == 0 || !strings.Contains(output, lockFailure) {
		return nil
	}
	return usersStateError(strings.Join(states, " or "))
}

// Close calls Reset, and releases the locks.
func (g *Guard) Close() error {
	err := g.Reset()
	for _, s := range g.users {
		if s.file != nil {
			s.file.Close()
		}
	}
	return err
}

func usersStateError(where string) error {
	return fmt.Errorf("%w, in %s. It is unchanged, but each run starts with an empty server, so Terraform would "+
		"forget its keys: use a copy of the module without the state, or delete a state that you no longer need",
		tfguard.ErrUsersState, where)
}
