package sessions

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/eventlog/panics"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/textfile"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/sigv4"
)

// poll is how often Watch looks at the file. Looking costs one system call.
const poll = time.Second

// A Sealer encrypts what only the nodes of a cluster may read.
type Sealer interface {
	Seal(random io.Reader, plaintext []byte) ([]byte, error)
	Open(sealed []byte) ([]byte, error)
}

// Config is what a Keeper is made of.
type Config struct {
	File      string // path of the identity file; it need not be there
	Partition string
	Seal      Sealer
	Random    io.Reader
	Cluster   *layout.Cluster // decides, with the file, whether the access keys of development work
	Logger    *slog.Logger
}

// A Keeper keeps the access keys. Open makes one.
type Keeper struct {
	config Config
	now    atomic.Pointer[content]
	mu     sync.Mutex // held while the file is read
	seen   stamp
	failed string // why the file that was seen last is not in force; empty: it is
}

// content is a file in force.
type content struct {
	directory   *identity.Directory // nil: there is no file
	keys        map[string]identity.Known
	development bool // whether its access keys work
	// lastRoot is the caller of the development key that was used last, and mostly will be next.
	lastRoot atomic.Pointer[identity.Caller]
	text     []byte
}

// stamp tells a file from what it was before.
type stamp struct {
	there bool
	size  int64
	at    time.Time
}

// Open reads the identity file, if there is one. If it is wrong, the last one that was in force stays so. Without that a wrong file keeps the
// node from starting, because to go on without would let the wrong ones in.
func Open(c Config) (*Keeper, error) {
	k := &Keeper{config: c}
	wrong := k.Reload()
	if wrong == nil {
		return k, nil
	}
	last, err := k.read(layout.LastIdentity(c.File))
	if err != nil || last.directory == nil {
		return nil, wrong
	}
	k.enter(last)
	c.Logger.Error("the identity file is wrong, the one before it is in force", "err", wrong)
	return k, nil
}

// Watch keeps up with the file until ctx ends.
func (k *Keeper) Watch(ctx context.Context) {
	tick := time.NewTicker(poll)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			k.look()
		case <-ctx.Done():
			return
		}
	}
}

// look reads the file if it is not as it was.
func (k *Keeper) look() {
	k.mu.Lock()
	same := stampOf(k.config.File) == k.seen
	k.mu.Unlock()
	if same {
		return
	}
	if err := k.Reload(); err != nil {
		k.config.Logger.Warn("the identity file is not in force, the old one stays", "err", err)
		return
	}
	k.config.Logger.Info("the identity file is in force", "digest", k.State().Digest)
}

// Reload reads the file now. After an error the old one stays in force.
func (k *Keeper) Reload() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.seen = stampOf(k.config.File)
	next, err := k.read(k.config.File)
	if now := k.now.Load(); err == nil && next.directory == nil && now != nil && now.directory != nil {
		err = errors.New("the file is gone; put it back, or restart the node to do without")
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", k.config.File, err)
		k.failed = err.Error()
		return err
	}
	k.failed = ""
	k.enter(next)
	if err := k.remember(next.text); err != nil {
		k.config.Logger.Warn("there is no copy of the identity file for a start after a mistake in it", "err", err)
	}
	return nil
}

// remember keeps a copy of a file that came in force.
func (k *Keeper) remember(text []byte) error {
	path := layout.LastIdentity(k.config.File)
	if text == nil {
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	if had, err := os.ReadFile(path); err == nil && bytes.Equal(had, text) { // another node was faster
		return nil
	}
	return layout.WriteText(path, text, 0o600)
}

// enter puts a file in force.
func (k *Keeper) enter(next *content) {
	known := DevelopmentKeys(k.config.Cluster, next.directory)
	if next.development = known.Work; known.Work && known.Why != "" {
		k.config.Logger.Warn("the access key " + sigv4.DevelopmentAccessKeyID + " works, although " + known.Why)
	}
	k.now.Store(next)
}

// read reads a file, which need not be there.
func (k *Keeper) read(path string) (read *content, err error) {
	defer func() {
		if p := recover(); p != nil { // over a file that somebody has just written, and that every node reads at once
			k.config.Logger.Error("the identity file cannot be read", panics.Details(p))
			err = errors.New("a defect of this program keeps the file from being read")
		}
	}()
	text, err := textfile.ReadFile(os.Open, path, identity.MaxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return &content{}, nil
	}
	if err != nil {
		return nil, err
	}
	d, err := identity.Parse(text)
	if err != nil {
		return nil, err
	}
	return &content{directory: d, keys: d.AccessKeys(k.config.Partition), text: text}, nil
}

func stampOf(path string) stamp {
	info, err := os.Stat(path)
	if err != nil {
		return stamp{there: !errors.Is(err, fs.ErrNotExist)}
	}
	return stamp{true, info.Size(), info.ModTime()}
}

// State is which file is in force.
type State struct {
	Digest string // SHA-256, hexadecimal; empty: there is none
	Error  string // why the newest one is not; empty: it is
}

// State returns which file is in force.
func (k *Keeper) State() State {
	k.mu.Lock()
	defer k.mu.Unlock()
	return State{k.now.Load().directory.Digest(), k.failed}
}

// Directory returns what the file in force says; nil: there is none.
func (k *Keeper) Directory() *identity.Directory { return k.now.Load().directory }
