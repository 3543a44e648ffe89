package disk

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
)

// sectorSize is the unit in which a disk writes atomically.
const sectorSize = 512

// Copy copies the directory from into the empty directory to, as the death of a process leaves it, and then tracks
// the copy instead. Unsynced changes stay unsynced, so a later power loss can still drop them.
func (t *Tracker) Copy(to, from string) error {
	c := &crash{Tracker: t, keep: func() bool { return true }}
	return c.run(to, from)
}

// CutPower writes what a power loss leaves of the directory from into the empty directory to, and then tracks that
// one instead. About kept percent of the unsynced changes survive. It returns a description of the others.
func (t *Tracker) CutPower(to, from string, kept int, r *rand.Rand) (dropped []string, err error) {
	c := &crash{Tracker: t, keep: func() bool { return r.IntN(100) < kept }}
	if err := c.run(to, from); err != nil {
		return nil, err
	}
	return c.dropped, t.SyncAll(to)
}

// A crash writes the files that survive it.
type crash struct {
	*Tracker
	keep    func() bool // decides whether the next unsynced change survives
	root    string
	copies  map[*inode]string // the path of each inode's copy
	dropped []string
}

func (c *crash) run(to, from string) error {
	root, err := c.inodeAt(from)
	if err != nil {
		return err
	}
	c.root, c.copies = to, map[*inode]string{}
	if err := c.writeDir(root, "."); err != nil {
		return err
	}
	// The goroutines of a crashed node still write to the old files for a while. That must have no effect, not
	// even on an unlinked file that a later power loss brings back.
	seen := map[*inode]bool{}
	for n := range c.copies {
		c.detachAll(n, seen)
	}
	for n, path := range c.copies {
		n.written = []span{{offset: anywhere}}
		if err := c.attach(n, path); err != nil {
			return err
		}
	}
	return nil
}

// detachAll detaches in and everything that is durably below it.
func (c *crash) detachAll(in *inode, seen map[*inode]bool) {
	if seen[in] {
		return
	}
	seen[in] = true
	c.detach(in)
	for _, child := range in.entries {
		c.detachAll(child, seen)
	}
}

// writeDir writes a directory, whose path below the root is name.
func (c *crash) writeDir(dir *inode, name string) error {
	path := filepath.Join(c.root, name)
	c.copies[dir] = path
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	entries, err := c.survivingEntries(dir, name)
	if err != nil {
		return err
	}
	for _, base := range slices.Sorted(maps.Keys(entries)) {
		write := c.writeFile
		if entries[base].entries != nil {
			write = c.writeDir
		}
		if err := write(entries[base], filepath.Join(name, base)); err != nil {
			return err
		}
	}
	return nil
}

// survivingEntries gives each entry of a directory either its durable or its present value.
func (c *crash) survivingEntries(dir *inode, name string) (map[string]*inode, error) {
	present, err := c.list(dir)
	if err != nil {
		return nil, err
	}
	entries := maps.Clone(dir.entries)
	maps.Copy(entries, present)
	kept := map[*inode]bool{} // one decision for each inode, because both halves of a rename concern the same one
	for _, base := range slices.Sorted(maps.Keys(entries)) {
		before, after := dir.entries[base], present[base]
		if before == after {
			continue
		}
		moved := cmp.Or(after, before)
		if _, decided := kept[moved]; !decided {
			kept[moved] = c.keep()
		}
		entries[base] = after
		if !kept[moved] {
			entries[base] = before
			c.dropped = append(c.dropped, describeChange(before, after)+" of "+filepath.Join(name, base))
		}
	}
	maps.DeleteFunc(entries, func(_ string, in *inode) bool { return in == nil })
	return entries, nil
}

func describeChange(before, after *inode) string {
	switch {
	case before == nil:
		return "the creation"
	case after == nil:
		return "the removal"
	}
	return "the replacement"
}

// writeFile writes a file, whose path below the root is name. Sectors that were never written read as zeros.
func (c *crash) writeFile(in *inode, name string) error {
	path := filepath.Join(c.root, name)
	if first, ok := c.copies[in]; ok {
		return os.Link(first, path)
	}
	c.copies[in] = path
	present, err := in.read()
	if err != nil {
		return err
	}
	size := len(present)
	if size != len(in.data) && !c.keep() {
		size = len(in.data)
		c.dropped = append(c.dropped, fmt.Sprintf("the change from %d to %d bytes of %s", size, len(present), name))
	}
	data := make([]byte, size)
	copy(data, in.data)
	changed, lost := 0, 0
	for at := 0; at < min(size, len(present)); at += sectorSize {
		end := min(at+sectorSize, size, len(present))
		if bytes.Equal(data[at:end], present[at:end]) {
			continue
		}
		changed++
		if c.keep() {
			copy(data[at:end], present[at:end])
		} else {
			lost++
		}
	}
	if lost > 0 {
		c.dropped = append(c.dropped, fmt.Sprintf("%d of %d unsynced sectors of %s", lost, changed, name))
	}
	return os.WriteFile(path, data, 0o600)
}
