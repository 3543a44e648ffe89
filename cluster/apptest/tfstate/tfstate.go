// Package tfstate keeps the program that `meridian explore` or `meridian chaos` runs away from the user's Terraform
// states. Each run has an empty server, so Terraform would find the keys of such a state missing, and forget them.
//
// A program may start Terraform in any way, or not at all. So a [Guard] does not intercept it, but holds Terraform's
// own lock on each state that was there before. It also restores a state that was changed despite the lock, and
// removes those that the runs have created.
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
	"syscall"

	"github.com/meridian-kms/meridian/region/layout"
)

const (
	stateSuffix  = ".tfstate"
	backupSuffix = ".backup"
	// lockFailure is part of the error with which Terraform and OpenTofu reject a locked state.
	lockFailure = "Error acquiring the state lock"
)

// ErrUsersState means that the program uses a state that it has not created.
var ErrUsersState = errors.New("the command uses a Terraform state that was there before")

// A Guard protects the states in the directories that a program may use.
type Guard struct {
	dirs          []string
	workspaceDirs []string // each has a subdirectory for a workspace
	states        []string // those that a backend names, which may be anywhere and have any name
	accounts      []string
	users         map[string]*saved // the states from before, and their backups, by path
	own           map[string]bool   // the paths of the states that the runs have created
}

// saved is a file of the user's.
type saved struct {
	text []byte
	mode fs.FileMode
	// file holds the lock. It is nil if another process has that, and may therefore change the file. Closing any
	// descriptor of a file releases this process's lock on it, so the Guard reads it only through this one.
	file *os.File
}

// Protect locks the states that commands may use, which are shell commands or single arguments. accounts lists the
// accounts of the test's server. The caller must call Close.
func Protect(commands, accounts []string) (*Guard, error) {
	named, runsTerraform := namedDirs(commands)
	if runsTerraform {
		if err := checkBackends(named); err != nil {
			return nil, err
		}
	}
	g := &Guard{dirs: append(named, moduleDirs()...), accounts: accounts}
	g.states, g.workspaceDirs = configuredPaths(g.dirs)
	for _, dir := range g.dirs {
		g.workspaceDirs = append(g.workspaceDirs, filepath.Join(dir, "terraform.tfstate.d"))
	}
	g.users = map[string]*saved{}
	g.own = map[string]bool{}
	for _, path := range g.files() {
		g.users[path] = lock(path)
	}
	return g, nil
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

// Reset removes the states that the runs have created. If a run has changed one of the user's, Reset restores it, and
// returns ErrUsersState.
func (g *Guard) Reset() (err error) {
	for path, s := range g.users {
		if s.file == nil || s.isIntact(path) {
			continue
		}
		if restoreErr := layout.WriteText(path, s.text, s.mode); restoreErr != nil {
			err = errors.Join(err, fmt.Errorf("restore the Terraform state: %w", restoreErr))
			continue
		}
		s.file.Close()
		g.users[path] = lock(path)
		if !strings.HasSuffix(path, backupSuffix) {
			err = errors.Join(err, usersStateError(path))
		}
	}

	for _, path := range g.files() {
		if g.users[path] == nil && (g.own[strings.TrimSuffix(path, backupSuffix)] || g.isOfTest(path)) {
			g.own[path] = true
			err = errors.Join(err, os.Remove(path))
		}
	}
	for path := range g.own { // a run that was killed leaves this
		_ = os.Remove(filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".lock.info"))
	}
	return err
}

var accountInARN = regexp.MustCompile(`arn:[^:"]*:[^:"]*:[^:"]*:(\d{12}):`)

// isOfTest reports whether a new state is empty, or describes the test's server. The user may have created another one
// meanwhile, in a second terminal.
func (g *Guard) isOfTest(path string) bool {
	s := lock(path)
	if s.file == nil {
		return false
	}
	defer s.file.Close()
	var state struct{ Resources []json.RawMessage }
	if len(s.text) == 0 || (json.Unmarshal(s.text, &state) == nil && len(state.Resources) == 0) {
		return true
	}
	return slices.ContainsFunc(accountInARN.FindAllSubmatch(s.text, -1), func(match [][]byte) bool {
		return slices.Contains(g.accounts, string(match[1]))
	})
}

// Explain returns ErrUsersState if the output of a failed run shows that Terraform has met one of the locks.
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
		ErrUsersState, where)
}
