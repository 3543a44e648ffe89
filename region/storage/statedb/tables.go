package statedb

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// checkTables verifies the checksums of all of g's tables. Pebble verifies a block only when it needs it, so
// whether a start notices the damage would depend on what it happens to read.
func (s *pebbleStore) checkTables(g *generation) error {
	levels, err := g.db.SSTables()
	if err != nil {
		return err
	}
	o := s.options()
	o.EnsureDefaults()
	checker := tableChecker{fs: s.cfg.FS, options: o.MakeReaderOptions()}
	for _, table := range slices.Concat(levels...) {
		name := s.cfg.FS.PathJoin(g.name, table.BackingSSTNum.String()+".sst")
		if err := checker.check(s.dir.path(name)); err != nil {
			return fmt.Errorf("table %s: %w", name, err)
		}
	}
	return nil
}

// tableChecker verifies block checksums. Unlike sstable.Reader.ValidateBlockChecksums, it does not decompress the
// data, which keeps the start of a large node short.
type tableChecker struct {
	fs      vfs.FS
	options sstable.ReaderOptions
	buffer  []byte
}

func (c *tableChecker) check(path string) error {
	f, err := c.fs.Open(path)
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	table, err := sstable.NewReader(context.Background(), readable, c.options) // verifies the footer and properties
	if err != nil {
		return errors.Join(err, f.Close())
	}
	defer table.Close()           // also closes f
	layout, err := table.Layout() // verifies the indexes
	if err != nil {
		return err
	}
	blocks := append(layout.ValueBlock, layout.RangeDel, layout.RangeKey)
	for _, b := range layout.Data {
		blocks = append(blocks, b.Handle)
	}
	for _, b := range layout.Filter {
		blocks = append(blocks, b.Handle)
	}
	for _, b := range blocks {
		if err := c.checkBlock(f, b); err != nil {
			return err
		}
	}
	return nil
}

func (c *tableChecker) checkBlock(f vfs.File, h block.Handle) error {
	if h.Length == 0 { // the table has no block of this kind
		return nil
	}
	size := int(h.Length) + block.TrailerLen
	c.buffer = slices.Grow(c.buffer[:0], size)[:size]
	if _, err := f.ReadAt(c.buffer, int64(h.Offset)); err != nil {
		return err
	}
	return block.ValidateChecksum(block.ChecksumTypeCRC32c, c.buffer, h)
}
