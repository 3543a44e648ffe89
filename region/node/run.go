package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/keystore"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/rootlock"
	"github.com/meridian-kms/meridian/replication/trace"
)

// Exit codes of a node that stopped by itself and should not be trusted as it is.
const (
	ExitFatal    = 3 // its files cannot be trusted or written
	ExitDiverged = 4 // its state is not its leader's
	ExitOutdated = 5 // its program does not know what the Region's log holds
	ExitUnusable = 6 // it cannot start: its files are lost or damaged
)

// Unusable is why a node cannot start with its files, and never will.
type Unusable struct{ error }

// Unwrap returns what was found.
func (u Unusable) Unwrap() error { return u.error }

// seeStatus leads people to what helps, which depends on the other nodes.
const seeStatus = "`meridian status` says what to do"

// Options are what a node process is told beside its folder.
type Options struct {
	Version string
	Tracer  *trace.Tracer // nil: calls are not traced
	Logger  *slog.Logger
	Hold    func(port *os.File) error // as in Config
	Near    *forward.Near             // as in Machine
}

// Run runs the node called name of the cluster in dir until ctx ends or an orderly end is asked for
// on the admin socket. A failed read or write of the node's files ends the process with ExitFatal.
func Run(ctx context.Context, dir layout.Dir, name string, o Options) error {
	if err := KeepMemory(); err != nil {
		o.Logger.Warn("core files are not turned off: one would hold keys", "err", err)
	}
	safe, err := unsealed(ctx, dir.Node(name), o.Logger)
	if err != nil {
		return fmt.Errorf("node %s: %w", name, err)
	}
	c, err := load(dir, name, Machine{Near: o.Near}, safe, o.Logger)
	if err != nil {
		return err
	}
	asked := make(chan struct{})
	c.Version, c.Tracer, c.Hold = o.Version, o.Tracer, o.Hold
	c.Stop = sync.OnceFunc(func() { close(asked) })
	c.Fatal = func(err error) {
		code, why, cure := c.ending(err)
		exit(os.Exit, code, func() {
			o.Logger.Error("this node stops: "+why, "node", name, "err", err)
			fmt.Fprintf(os.Stderr, "meridian: node %s stops: %v; %s\n", name, err, cure)
			c.leaveWord(code)
		})
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	spare := uint64(spareBytes)
	if o.Near != nil {
		spare = spareTogether
	}
	go collectGarbage(ctx, spare)
	n, err := Start(c)
	if layout.IsDiskFull(err) {
		c.leaveWord(ExitFatal)
	}
	if err != nil {
		return err
	}
	o.Logger.Info("node started", "node", name, "kms", c.Node.KMS, "internal", c.Node.Internal, "nats", c.Node.NATS)
	select {
	case <-ctx.Done():
	case <-asked:
	}
	n.Close()
	o.Logger.Info("node stopped", "node", name)
	return nil
}

// ending says how a node ends that cannot go on: with which exit code, why, and what helps.
func (c *Config) ending(err error) (code int, why, cure string) {
	switch {
	case errors.Is(err, keystore.ErrDiverged):
		return ExitDiverged, "its state differs from its leader's", "`meridian verify` says which node left the log's way, and " + seeStatus
	case errors.Is(err, format.ErrNewer):
		return ExitOutdated, "its program is too old for its Region", c.outdated()
	case layout.IsDiskFull(err):
		return ExitFatal, "its disk is full", "make room, then `meridian start " + c.Node.Name + "`"
	}
	return ExitFatal, "its files cannot be trusted or written", seeStatus
}

// unsealed returns where the node keeps its key ring, once the lock of the root key is open: at once, or when an operator gives
// the secret. It ignores damaged and missing files: the steps after it report them.
func unsealed(ctx context.Context, d layout.NodeDir, log *slog.Logger) (keyring.Safe, error) {
	safe := d.Ring()
	note, err := safe.Note()
	if err != nil || note == "" {
		return safe, nil
	}
	if safe.Lock, err = rootlock.Open(ctx, note, rootlock.Given()); err == nil {
		return safe, nil
	}
	log.Warn("this node is sealed: it has no key ring until `meridian unseal` opens its root key", "err", err)
	safe.Lock, err = rootlock.Door{Pipe: d.Unseal(), State: d.Sealed()}.Await(ctx, note, err)
	if err == nil {
		log.Info("this node is unsealed")
	}
	return safe, err
}

// lastWords is how long a process may take to say why it ends.
const lastWords = 5 * time.Second

// exit ends the process after it has said why, or without that: the words go to files, and the disk may be why it ends.
func exit(end func(code int), code int, say func()) {
	time.AfterFunc(lastWords, func() { end(code) })
	say()
	end(code)
}

// leaveWord writes down the exit code for later commands: the node's parent may be a command that has ended long ago.
// On a full disk only an empty file can be created, which readers take for ExitFatal.
func (c *Config) leaveWord(code int) {
	f := layout.ExitFile{Format: layout.Format, PID: os.Getpid(), Code: code, At: c.Wall().UTC().Format(time.RFC3339)}
	if layout.WriteFile(c.Dir.Exit(), f, 0o644) != nil { // on the disk that failed, perhaps: then without a sync
		text, _ := json.Marshal(f) // numbers and a string
		_ = os.WriteFile(c.Dir.Exit(), text, 0o644)
	}
}
