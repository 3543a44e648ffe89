package nodetest

import (
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/network/memnet"
	"github.com/meridian-kms/meridian/region/node"
)

// Machines are what the nodes of a cluster in a bubble run on. Their methods may be called from any goroutine, unless they say otherwise.
type Machines struct {
	Net *memnet.Net

	dir       layout.Dir
	addr      string // see Beside
	crashable bool
	turn      chan struct{} // of who exchanges folders, see still

	mu  sync.Mutex
	all map[string]*Machine // that were started last, by the names of their nodes
}

// NewMachines returns machines for the nodes of a cluster's folder. Those that are crashable have states in memory, and can lose their power.
func NewMachines(dir layout.Dir, crashable bool) *Machines {
	return &Machines{Net: memnet.New(), dir: dir, crashable: crashable, turn: make(chan struct{}, 1), all: map[string]*Machine{}}
}

// Beside returns machines on the same network for the folder of another cluster, or of a machine that joined one. They have an address of their
// own; empty: they share 127.0.0.1 with the others.
func (s *Machines) Beside(dir layout.Dir, addr string) *Machines {
	other := NewMachines(dir, s.crashable)
	other.Net, other.turn, other.addr = s.Net, s.turn, addr
	return other
}

// Machine is one machine of a node, until it is killed. The next one goes on with a copy of its disks: the goroutines of a dead node need
// time to end, and what they still write must not reach the new one.
type Machine struct {
	node.Machine
	Gone <-chan struct{} // closed when the machine is killed

	host *memnet.Host
	disk *vfs.MemFS // of the state; nil: it is in Folder
	gone chan struct{}
	dead bool // it was killed, and nothing has started on its disks since
	slow *slowness
}

// Ended says whether the machine was killed. Its node is cut off, and errors of goroutines that still end there mean nothing.
func (m *Machine) Ended() bool { return m.host.Ended() }

// Crash ends the machine at once, as the node's own process does that cannot go on. Kill makes the next one.
func (m *Machine) Crash() { m.host.Kill() }

// still waits until all other goroutines of the bubble wait: then no file is half written, and no node sees a folder while it is exchanged.
// One caller at a time may do that, and must not wait for a mutex meanwhile. The function that it returns ends that.
func (s *Machines) still() (end func()) {
	s.turn <- struct{}{}
	synctest.Wait()
	return func() { <-s.turn }
}

// Start returns what the next process of a node runs on: what it ran on before, or a new machine if a command gave it a new folder.
func (s *Machines) Start(name string) (*Machine, error) {
	defer s.still()()
	place := string(s.dir.Node(name))
	info, err := os.Lstat(place)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.all[name]
	next := &Machine{host: s.Net.HostAt(s.addr), gone: make(chan struct{})}
	switch {
	case info.IsDir():
		if next.Folder, err = s.folder(); err != nil {
			return nil, err
		}
		if err := os.Remove(string(next.Folder)); err != nil {
			return nil, err
		}
		if err := os.Rename(place, string(next.Folder)); err != nil {
			return nil, err
		}
		err = link(next.Folder, place)
		next.slow = &slowness{changed: make(chan struct{}), traps: map[string]chan struct{}{}}
		if s.crashable {
			next.disk = vfs.NewCrashableMem()
		}
	default:
		next.Folder, next.slow, next.disk = old.Folder, old.slow, old.disk
	}
	next.Network, next.Gone = next.host, next.gone
	if next.disk != nil {
		next.Disk = next.disk
	}
	next.OnWrite = func(doing string) { next.slow.write(doing, next.gone) }
	s.all[name] = next
	return next, err
}

func (s *Machines) folder() (layout.NodeDir, error) {
	dir, err := os.MkdirTemp(string(s.dir), ".machine-")
	return layout.NodeDir(dir), err
}

// Of returns the machine of a node that was started.
func (s *Machines) Of(name string) *Machine {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all[name]
}

// Kill ends a node as SIGKILL does: it comes back with all that it had written.
func (s *Machines) Kill(name string) error {
	return s.crash(name, 100, rand.New(rand.NewPCG(0, 0)), (*memnet.Host).Kill)
}

// CutPower ends a node as a power loss does: the others hear nothing until it is back, and of the blocks that it had not synced a part is on
// its disk then, in percent.
func (s *Machines) CutPower(name string, kept int, r *rand.Rand) error {
	return s.crash(name, kept, r, (*memnet.Host).PowerOff)
}

func (s *Machines) crash(name string, kept int, r *rand.Rand, end func(*memnet.Host)) error {
	defer s.still()()
	old := s.Of(name)
	if old.dead {
		return nil
	}
	next := *old
	next.dead = true
	if old.disk != nil {
		next.disk = old.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: r})
	}
	var err error
	if next.Folder, err = s.folder(); err == nil {
		err = copyFolder(string(next.Folder), string(old.Folder))
	}
	if err != nil {
		return err
	}
	place := string(s.dir.Node(name))
	if err := os.Remove(place); err != nil {
		return err
	}
	if err := link(next.Folder, place); err != nil {
		return err
	}
	end(old.host) // last: it wakes the node's goroutines, which would change the files
	s.mu.Lock()
	s.all[name] = &next
	s.mu.Unlock()
	close(old.gone)
	return nil
}

// link has a place lead to a node's folder beside it, also in a copy of both.
func link(to layout.NodeDir, place string) error {
	near, err := filepath.Rel(filepath.Dir(place), string(to))
	if err != nil {
		return err
	}
	return os.Symlink(near, place)
}

// copyFolder copies what is in a folder into another that is there.
func copyFolder(to, from string) error {
	return filepath.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
		if err != nil || path == from {
			return err
		}
		at := to + strings.TrimPrefix(path, from)
		if e.IsDir() {
			return os.Mkdir(at, 0o700)
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(at, text, 0o600)
	})
}

// slowness is how long the disk of a node takes.
type slowness struct {
	mu      sync.Mutex
	takes   func(doing string) time.Duration // nil: no time
	changed chan struct{}                    // closed when takes does
	traps   map[string]chan struct{}
}

// held is how long a node stands still in a trap: it would not wait for a disk much longer.
const held = 20 * time.Second

func (s *slowness) write(doing string, gone <-chan struct{}) {
	s.mu.Lock()
	var takes time.Duration
	if s.takes != nil {
		takes = s.takes(doing)
	}
	for at, sprung := range s.traps {
		if strings.HasPrefix(doing, at) {
			delete(s.traps, at)
			close(sprung)
			takes = held
		}
	}
	changed := s.changed
	s.mu.Unlock()
	if takes == 0 {
		return
	}
	select {
	case <-time.After(takes):
	case <-changed:
	case <-gone:
	}
}

// SetDisk says how long a node's disk takes before and after it does something, as OnWrite of node.Machine names it; nil: no time. What is
// under way ends.
func (s *Machines) SetDisk(name string, takes func(doing string) time.Duration) {
	d := s.Of(name).slow
	d.mu.Lock()
	defer d.mu.Unlock()
	d.takes = takes
	close(d.changed)
	d.changed = make(chan struct{})
}

// Trap has a node stand still for a while the next time that it does something, and closes the channel then: time to kill it.
func (s *Machines) Trap(name, doing string) <-chan struct{} {
	d, sprung := s.Of(name).slow, make(chan struct{})
	d.mu.Lock()
	defer d.mu.Unlock()
	d.traps[doing] = sprung
	return sprung
}

// State returns a copy of a node's state, on a disk that nothing else uses, and the folder there. The machines must be crashable.
func (s *Machines) State(name string) (disk vfs.FS, dir string) {
	return s.Of(name).disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))}), "state"
}

// Disarm removes the traps of a node that nothing has sprung.
func (s *Machines) Disarm(name string) {
	d := s.Of(name).slow
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.traps)
}

// Narrow lets so many bytes a second into a node over each connection, until it ends; 0: there is no limit.
func (s *Machines) Narrow(name string, bytesPerSecond int64) { s.Of(name).host.Narrow(bytesPerSecond) }
