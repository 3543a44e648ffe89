package sessions

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/internal/panics"
	"github.com/meridian-kms/meridian/internal/textfile"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/layout"
)

// pollInterval is how often Watch checks the identity file. Each check is one stat call.
const pollInterval = time.Second

// A Sealer provides authenticated encryption under a key shared by all nodes of a cluster.
type Sealer interface {
	Seal(random io.Reader, plaintext []byte) ([]byte, error)
	Open(sealed []byte) ([]byte, error)
}

// Config configures a Store.
type Config struct {
	File      string // path of the identity file, which may not exist
	Partition string
	Seal      Sealer
	Random    io.Reader
	Cluster   *layout.Cluster // passed to DevelopmentKeys
	Logger    *slog.Logger
	// NoKeyWarning omits the warning that the development keys work where they are a risk.
	NoKeyWarning bool
}

// A Store resolves access keys to credentials. Create one with Open.
type Store struct {
	config    Config
	current   atomic.Pointer[snapshot]
	mu        sync.Mutex // serializes reloads and guards the fields below
	seen      fileStamp
	reloadErr string // error from the last reload; empty on success
}

// snapshot is a loaded version of the identity file.
type snapshot struct {
	directory   *identity.Directory // nil if there is no file
	keys        map[string]identity.Credential
	development bool // whether development keys are accepted
	// lastRoot caches the root user identity of the most recently used development access key.
	lastRoot atomic.Pointer[identity.Caller]
	text     []byte
}

// fileStamp is the file metadata used to detect changes.
type fileStamp struct {
	exists  bool
	size    int64
	modTime time.Time
}

// Open loads the identity file, if it exists. If the file is invalid, Open falls back to the saved
// copy of the last valid version. Without such a copy it fails, because running with no file could
// enable the development keys.
func Open(c Config) (*Store, error) {
	k := &Store{config: c}
	loadErr := k.Reload()
	if loadErr == nil {
		return k, nil
	}
	last, err := k.read(layout.LastIdentity(c.File))
	if err != nil || last.directory == nil {
		return nil, loadErr
	}
	k.activate(last)
	c.Logger.Error("identity file is invalid; using the last valid version", "err", loadErr)
	return k, nil
}

// Watch reloads the identity file whenever it changes, until ctx is done.
func (st *Store) Watch(ctx context.Context) {
	for {
		select {
		case <-wake.Tick(pollInterval):
			st.reloadIfChanged()
		case <-ctx.Done():
			return
		}
	}
}

func (st *Store) reloadIfChanged() {
	st.mu.Lock()
	same := stampOf(st.config.File) == st.seen
	st.mu.Unlock()
	if same {
		return
	}
	if err := st.Reload(); err != nil {
		st.config.Logger.Warn("failed to reload the identity file; keeping the previous version", "err", err)
		return
	}
	st.config.Logger.Info("identity file reloaded", "digest", st.State().Digest)
	for _, warning := range st.Directory().Warnings() {
		st.config.Logger.Warn("a condition in the identity file cannot work as intended", "warning", warning)
	}
}

// Reload loads the identity file immediately. On error, the previous version stays active.
func (st *Store) Reload() error {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.seen = stampOf(st.config.File)
	next, err := st.read(st.config.File)
	current := st.current.Load()
	hadFile := current != nil && current.directory != nil
	if err == nil && next.directory == nil && hadFile {
		err = errors.New("the file was removed; restore it, or restart the node to run without one")
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", st.config.File, err)
		st.reloadErr = err.Error()
		return err
	}
	st.reloadErr = ""
	st.activate(next)
	if err := st.saveLastValid(next.text); err != nil {
		st.config.Logger.Warn("failed to save a fallback copy of the identity file", "err", err)
	}
	return nil
}

// saveLastValid saves a copy of a valid identity file for Open to fall back on. If text is nil, it
// removes the copy.
func (st *Store) saveLastValid(text []byte) error {
	path := layout.LastIdentity(st.config.File)
	if text == nil {
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	if existing, err := os.ReadFile(path); err == nil && bytes.Equal(existing, text) {
		return nil // another node has already saved it
	}
	return layout.WriteText(path, text, 0o600)
}

// activate makes next the current identity snapshot.
func (st *Store) activate(next *snapshot) {
	dev := DevelopmentKeys(st.config.Cluster, next.directory)
	next.development = dev.Enabled
	if dev.Enabled && dev.Reason != "" && !st.config.NoKeyWarning {
		st.config.Logger.Warn("the access key " + sigv4.DevelopmentAccessKeyID + " works, although " + dev.Reason)
	}
	if !dev.Enabled { // anyone who could reach the endpoint was able to create a mirrored key
		maps.DeleteFunc(next.keys, func(_ string, c identity.Credential) bool {
			return next.directory.Mirrored(c.Caller.Attrs.Account)
		})
	}
	st.current.Store(next)
}

// read parses an identity file. A missing file yields an empty snapshot.
func (st *Store) read(path string) (snap *snapshot, err error) {
	defer func() {
		if p := recover(); p != nil { // a parser panic would crash every node at once
			st.config.Logger.Error("panic while parsing the identity file", panics.Details(p))
			err = errors.New("internal error while parsing the file; see the node's log")
		}
	}()
	text, err := textfile.ReadFile(os.Open, path, identity.MaxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return &snapshot{}, nil
	}
	if err != nil {
		return nil, err
	}
	d, err := identity.Parse(text)
	if err != nil {
		return nil, err
	}
	return &snapshot{directory: d, keys: d.AccessKeys(st.config.Partition), text: text}, nil
}

func stampOf(path string) fileStamp {
	info, err := os.Stat(path)
	if err != nil {
		return fileStamp{exists: !errors.Is(err, fs.ErrNotExist)}
	}
	return fileStamp{true, info.Size(), info.ModTime()}
}

// State identifies the active identity file.
type State struct {
	Digest string // hex SHA-256; empty if there is no file
	Error  string // why the latest version was rejected, if it was
}

// State returns the digest of the active identity file and the last reload error.
func (st *Store) State() State {
	st.mu.Lock()
	defer st.mu.Unlock()
	return State{st.current.Load().directory.Digest(), st.reloadErr}
}

// Directory returns the parsed active identity file, or nil if there is none.
func (st *Store) Directory() *identity.Directory { return st.current.Load().directory }

// AcceptsDevelopmentKeys reports whether the development access keys currently work.
func (st *Store) AcceptsDevelopmentKeys() bool { return st.current.Load().development }
