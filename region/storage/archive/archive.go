// Package archive stores the records truncated from a Region's event log in a directory or an
// S3-compatible bucket.
//
// Each file is one gzip-compressed statedb.Segment. The file name holds the first and last
// sequence numbers, and prefixes of the hash chain values before and after the segment:
//
//	00000000000000000001-00000000000000018254-4d1ce7ad2f3b8a90-91b0c6e2d5a71f38.gz
//
// A reader can therefore follow the chain backwards from the last archived record using only file
// names, even if a restored Region has written a divergent history to the same location. Reads
// yield exactly that history or fail. The package never deletes files and leaves no goroutines
// running.
package archive

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/region/storage/objectstore"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// Archive holds the archived log records of one Region.
type Archive struct{ place objectstore.Place }

// Open returns the archive of region under place, a directory or S3 URL as accepted by
// objectstore.Open. It does not access the storage yet.
func Open(ctx context.Context, place, region string) (*Archive, error) {
	p, err := objectstore.Open(ctx, strings.TrimSuffix(place, "/")+"/"+region)
	if err != nil {
		return nil, fmt.Errorf("open event log archive: %w", err)
	}
	return &Archive{p}, nil
}

// String returns the archive's location.
func (a *Archive) String() string { return a.place.String() }

const nameFormat = "%020d-%020d-%x-%x.gz"

func nameOf(prev, last eventlog.Link) string {
	return fmt.Sprintf(nameFormat, prev.Seq+1, last.Seq, prev.Chain[:8], last.Chain[:8])
}

// Put stores a segment of the event log. It is idempotent: if the file exists, Put verifies it
// instead, because the nodes delete the records afterwards.
func (a *Archive) Put(ctx context.Context, s statedb.Segment) error {
	r, w := io.Pipe()
	var writer sync.WaitGroup
	writer.Go(func() {
		out := gzip.NewWriter(w)
		_, err := s.WriteTo(out)
		w.CloseWithError(errors.Join(err, out.Close())) // a nil error gives the reader io.EOF
	})
	err := a.place.Put(ctx, nameOf(s.Previous, s.Last), r)
	r.Close()
	writer.Wait() // it reads the segment's view, which the caller may close once Put returns
	if errors.Is(err, fs.ErrExist) {
		err = a.verify(ctx, s)
	}
	if err != nil {
		return fmt.Errorf("archive records %d to %d in %s: %w", s.Previous.Seq+1, s.Last.Seq, a, err)
	}
	return nil
}

// verify returns an error unless the file with the name of s holds its records.
func (a *Archive) verify(ctx context.Context, s statedb.Segment) error {
	name, chain := nameOf(s.Previous, s.Last), s.Previous.Chain
	for e, err := range a.read(ctx, name) {
		if err != nil {
			return fmt.Errorf("%s exists, but cannot be read: %w; if it is damaged, move it aside", name, err)
		}
		chain = statedb.ChainNext(chain, e.Record)
	}
	if chain != s.Last.Chain {
		return fmt.Errorf("%s exists, but holds other records: move it aside", name)
	}
	return nil
}

// segmentFile is the parsed name of an archive file.
type segmentFile struct {
	name          string
	first, last   uint64
	before, after string // hex prefixes of the hash chain before and after the segment
}

func parse(name string) (f segmentFile, ok bool) {
	parts := strings.Split(strings.TrimSuffix(name, ".gz"), "-")
	if len(parts) != 4 {
		return f, false
	}
	f = segmentFile{name: name, before: parts[2], after: parts[3]}
	if _, err := fmt.Sscanf(parts[0]+" "+parts[1], "%d %d", &f.first, &f.last); err != nil {
		return f, false
	}
	return f, f.first > 0 && f.first <= f.last
}

// findSegments returns, oldest first, the files that hold the records numbered from through
// archived.Seq. A file's name gives its range of records and the first 8 bytes of the hash chain before
// and after them. Following those hashes backwards from the last record skips the files of any
// divergent history, which a restored Region may have written to the same place.
func (a *Archive) findSegments(
	ctx context.Context, archived statedb.Archived, from uint64,
) (files []segmentFile, err error) {
	type end struct {
		seq   uint64
		chain string
	}
	ends := map[end]segmentFile{}
	for f, err := range a.place.List(ctx, "") {
		if err != nil {
			return nil, fmt.Errorf("archive %s: %w", a, err)
		}
		if segment, ok := parse(f.Name); ok {
			ends[end{segment.last, segment.after}] = segment
		}
	}
	at := end{archived.Seq, fmt.Sprintf("%x", archived.Chain[:8])}
	for at.seq >= max(from, 1) {
		f, ok := ends[at]
		if !ok {
			return nil, fmt.Errorf("records up to %d were archived, "+
				"but archive %s is missing the file that ends with record %d (…-%020d-…-%s.gz): %w",
				archived.Seq, a, at.seq, at.seq, at.chain, fs.ErrNotExist)
		}
		files = append(files, f)
		at = end{f.first - 1, f.before}
	}
	slices.Reverse(files)
	return files, nil
}

// Reader returns a statedb.ArchiveReader for this archive that works until ctx is done.
func (a *Archive) Reader(ctx context.Context) statedb.ArchiveReader {
	return func(archived statedb.Archived, from uint64) iter.Seq2[statedb.Stored, error] {
		return func(yield func(statedb.Stored, error) bool) {
			if err := a.walk(ctx, archived, from, yield); err != nil && !errors.Is(err, errStopIteration) {
				yield(statedb.Stored{}, err)
			}
		}
	}
}

// errStopIteration aborts a walk when the iterator's consumer stops early.
var errStopIteration = errors.New("enough")

// walk yields the archived log records numbered from through archived.Seq, in order. It returns
// errStopIteration if yield stops early. a.read verifies the hash chain within each file; walk verifies
// that each file continues the previous one, and that the chain ends at archived.Chain.
func (a *Archive) walk(
	ctx context.Context, archived statedb.Archived, from uint64, yield func(statedb.Stored, error) bool,
) error {
	files, err := a.findSegments(ctx, archived, from)
	if err != nil {
		return err
	}
	var last statedb.Stored
	for _, f := range files {
		betweenFiles := last.Seq > 0 // the first file has no predecessor to check
		for e, err := range a.read(ctx, f.name) {
			if err != nil {
				return fmt.Errorf("archive %s: %s: %w", a, f.name, err)
			}
			if betweenFiles && statedb.ChainNext(last.Chain, e.Record) != e.Chain {
				return fmt.Errorf("archive %s: %s: record %d does not continue the hash chain of the previous file",
					a, f.name, e.Seq)
			}
			if e.Seq >= from && !yield(e, nil) {
				return errStopIteration
			}
			last, betweenFiles = e, false
		}
	}
	if last.Chain != archived.Chain {
		return fmt.Errorf("archive %s: hash of the last record, %d, does not match the event log", a, last.Seq)
	}
	return nil
}

func (a *Archive) read(ctx context.Context, name string) iter.Seq2[statedb.Stored, error] {
	return func(yield func(statedb.Stored, error) bool) {
		in, err := a.place.Get(ctx, name)
		if err != nil {
			yield(statedb.Stored{}, err)
			return
		}
		defer in.Close()
		plain, err := gzip.NewReader(in)
		if err != nil {
			yield(statedb.Stored{}, err)
			return
		}
		statedb.ReadSegment(plain)(yield)
	}
}
