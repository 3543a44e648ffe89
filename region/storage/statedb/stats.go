package statedb

import (
	"sync/atomic"
	"time"
)

// Stats holds the store's metrics. Counters start at zero on Open.
type Stats struct {
	Seq       uint64        // sequence number of the last applied record
	Entries   uint64        // Raft entries applied, including those without a record
	Batches   uint64        // Pebble batches committed
	ApplyTime time.Duration // total time spent in Apply

	DiskBytes       uint64 // SSTables, write-ahead log and obsolete files awaiting deletion
	WALBytes        uint64
	MemTableBytes   uint64
	TableFiles      uint64
	L0Files         uint64 // number of L0 SSTables, which every read may have to check
	ReadAmp         int
	Flushes         uint64
	Compactions     uint64
	CompactionBytes uint64 // bytes written by compactions
	CacheBytes      uint64
	CacheHits       uint64
	CacheMisses     uint64
}

// counters holds the cumulative counts reported in Stats.
type counters struct {
	entries, batches atomic.Uint64
	spent            atomic.Int64 // time spent in Apply, in nanoseconds
}

// recordApply adds one Apply call to the counters.
func (c *counters) recordApply(entries int, elapsed time.Duration) {
	c.entries.Add(uint64(entries))
	c.spent.Add(int64(elapsed))
}

// Stats returns the current metrics. After Close, the Pebble metrics are zero.
func (s *pebbleStore) Stats() Stats {
	out := Stats{
		Seq: s.Meta().Seq, Entries: s.counters.entries.Load(), Batches: s.counters.batches.Load(),
		ApplyTime: time.Duration(s.counters.spent.Load()),
	}
	g := s.current.Load()
	if !g.tryRef() {
		return out
	}
	defer g.unref()
	m := g.db.Metrics()
	out.DiskBytes = m.DiskSpaceUsage()
	out.WALBytes = m.WAL.Size
	out.MemTableBytes = m.MemTable.Size
	for i := range m.Levels {
		out.TableFiles += uint64(m.Levels[i].TablesCount)
		out.CompactionBytes += m.Levels[i].TableBytesCompacted
	}
	out.L0Files, out.ReadAmp = uint64(m.Levels[0].TablesCount), m.ReadAmp()
	out.Flushes, out.Compactions = uint64(m.Flush.Count), uint64(m.Compact.Count)
	out.CacheBytes = uint64(m.BlockCache.Size)
	out.CacheHits = uint64(m.BlockCache.Hits)
	out.CacheMisses = uint64(m.BlockCache.Misses)
	return out
}
