// Package watermark records how far each node has applied its Region's log, outside the Region's directory.
//
// A node's files cannot show that they are an older copy. Its watermark can, because it does not go back in time with
// them. Every watermark names a committed entry, which gives two rules:
//   - A node starts only if its files have the entry of its own watermark.
//   - No node is elected whose log ends before any node's watermark. This is Raft's own restriction on elections, with
//     the watermarks in place of the voters that are down or have forgotten.
//
// A watermark is written after its entry is durable and before the entry is acknowledged, and is never synced. So a
// power loss can leave it too low, but not too high, and neither rule ever stops a node that has not gone back in
// time. A watermark that is missing, torn or of another node ID proves nothing, and is ignored.
package watermark

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// A Mark is the last Raft entry that a node has applied, with the end of its event log at that point. The zero value
// stands for an unknown one.
type Mark struct {
	Index, Term uint64
	Seq         uint64
	Chain       [32]byte
}

func markOf(m *statedb.Meta) Mark {
	return Mark{Index: m.Index, Term: m.Term, Seq: m.Seq, Chain: m.Chain}
}

// After reports whether a Raft log that ends at last is too old to have m's entry.
func (m Mark) After(last eventlog.Position) bool {
	return m.Term > last.Term || (m.Term == last.Term && m.Index > last.Index)
}

// Log is a node's applied event log.
type Log interface {
	Meta() statedb.Meta
	Event(seq uint64) (statedb.Stored, bool)
}

// Contradicts reports whether m is known to be of another history than log. A log that merely lags is no contradiction.
func (m Mark) Contradicts(log Log) bool {
	own := log.Meta()
	switch {
	case m.Index == 0 || own.Index == 0:
		return false
	case m.Seq > own.Seq:
		return m.Index <= own.Index
	case m.Seq == own.Seq:
		return m.Chain != own.Chain
	}
	if next, ok := log.Event(m.Seq + 1); ok && next.Index <= m.Index {
		return true
	}
	same, ok := log.Event(m.Seq) // an archived record cannot be compared
	return ok && same.Chain != m.Chain
}

// stored is the content of a watermark's file, in big-endian order, before its CRC-32.
type stored struct {
	Owner [32]byte // the SHA-256 hash of the node's ID
	Mark  Mark
}

func (s *stored) appendTo(b []byte) []byte {
	b = append(b, s.Owner[:]...)
	b = binary.BigEndian.AppendUint64(b, s.Mark.Index)
	b = binary.BigEndian.AppendUint64(b, s.Mark.Term)
	b = binary.BigEndian.AppendUint64(b, s.Mark.Seq)
	b = append(b, s.Mark.Chain[:]...)
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

func ownerOf(n layout.Node) [32]byte { return sha256.Sum256([]byte(n.ID)) }

func path(d layout.Dir, n layout.Node) string {
	return filepath.Join(d.Watermarks(), strings.ReplaceAll(n.Name, "/", "."))
}

// Read returns the watermark of node n.
func Read(d layout.Dir, n layout.Node) Mark {
	b, err := os.ReadFile(path(d, n))
	if err != nil {
		return Mark{}
	}
	var s stored
	if _, err := binary.Decode(b, binary.BigEndian, &s); err != nil {
		return Mark{}
	}
	if isIntact := bytes.HasPrefix(b, s.appendTo(nil)); !isIntact || s.Owner != ownerOf(n) {
		return Mark{}
	}
	return s.Mark
}

// Withdraw deletes the watermark of node n. Call it when the Region has another history than n, so that the watermark
// does not hold up its elections.
func Withdraw(d layout.Dir, n layout.Node) error { return os.RemoveAll(path(d, n)) }

// A Writer keeps a node's watermark current. It is not safe for concurrent use.
type Writer struct {
	file   *os.File
	last   stored
	buffer []byte
}

// Open returns the Writer of node n.
func Open(d layout.Dir, n layout.Node) (*Writer, error) {
	if err := os.MkdirAll(d.Watermarks(), 0o700); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(path(d, n), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	return &Writer{file: file, last: stored{Owner: ownerOf(n), Mark: Read(d, n)}}, nil
}

// Raise moves the watermark up to m. After a crash, a node applies entries again, so a lower position is ignored.
func (w *Writer) Raise(m *statedb.Meta) error {
	if m.Index <= w.last.Mark.Index {
		return nil
	}
	w.last.Mark = markOf(m)
	w.buffer = w.last.appendTo(w.buffer[:0])
	_, err := w.file.WriteAt(w.buffer, 0)
	return err
}

// Close closes the file.
func (w *Writer) Close() error { return w.file.Close() }
