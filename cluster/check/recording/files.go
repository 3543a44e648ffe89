// Package recording completes a recording of requests for the checkers, and treats its files as one history.
//
// A [FaultMarker] adds the faults that overlap the recording, and [RecordFinalLog] ends it with what the Regions'
// event logs hold of its writes.
//
// A gateway that restarts continues its recording in a new file, or part, whose header names the previous one.
// [Resume] gives that gateway what it needs to know of the earlier parts, and [Load] joins the parts for the checkers.
//
// The invariant is that every write is either recorded or covered by a mark. A new gateway reads each Region's log
// from where the previous part stopped, marks the writes that it finds, and then says so. Wherever that evidence is
// missing, Load adds a gap, after which the state is unknown. [Inspect] also says what the recording lacks.
package recording

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/internal/textfile"
)

// Texts of the marks that the gateway writes about the recording itself.
const (
	MarkEnd  = "the record ends"
	MarkFull = "the record is as long as it may become: later calls are missing"
	// MarkResumed says that all unrecorded writes since the previous part, in the mark's Region, have been marked.
	MarkResumed = "the log has been read since the previous part"
)

// Causes of a [MarkEnd]. Releases before 1.3.0 give none.
const (
	CauseStop     = "stop"     // the recording is over
	CauseShutdown = "shutdown" // the next gateway continues it
)

// MaxParts is the highest number of a part.
const MaxParts = 100

// maxLine is the size limit of a line, in bytes.
const maxLine = 1 << 20

// PartName returns the name of part n, from 2, of the recording that begins in the file first.
func PartName(first string, n int) string { return fmt.Sprintf("%s.%d", first, n) }

// A File is one part of a recording.
type File struct {
	Path   string
	Header history.Header
}

// base returns the path from which the names of the later parts are derived.
func (f File) base() string {
	if f.Header.Continues == nil {
		return f.Path
	}
	return strings.TrimSuffix(f.Path, filepath.Ext(f.Path))
}

// number returns the number in the name of the part, or 1 if it has none.
func (f File) number() int {
	n, _ := strconv.Atoi(strings.TrimPrefix(f.Path, f.base()+"."))
	return min(max(n, 1), MaxParts)
}

// Files returns the parts of the recording that begins at path, in order, or nil if that is no recording.
func Files(path string) []File {
	header, ok := readHeader(path)
	if !ok {
		return nil
	}
	parts, _ := follow(File{path, header})
	return parts
}

// follow returns first and the parts that continue it. It also returns the later recordings of the same cluster
// that are only named like parts.
//
// A part is identified by its start time, because files can be renamed, or left over from another recording.
func follow(first File) (parts, unjoined []File) {
	base := first.base()
	var candidates []File
	for n := 2; n <= MaxParts; n++ {
		path := PartName(base, n)
		if header, ok := readHeader(path); ok && path != first.Path && header.Cluster == first.Header.Cluster {
			candidates = append(candidates, File{path, header})
		}
	}

	parts = []File{first}
	for {
		began := parts[len(parts)-1].Header.Began
		i := slices.IndexFunc(candidates, func(f File) bool {
			return f.Header.Continues != nil && f.Header.Continues.Began.Equal(began)
		})
		if i < 0 {
			return parts, slices.DeleteFunc(candidates, func(f File) bool { return f.Header.Began.Before(began) })
		}
		parts = append(parts, candidates[i])
		candidates = slices.Delete(candidates, i, i+1)
	}
}

// readHeader returns false unless path is a regular file that begins with the header of a history.
func readHeader(path string) (header history.Header, ok bool) {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return header, false
	}
	f, err := os.Open(path)
	if err != nil {
		return header, false
	}
	defer f.Close()
	err = json.NewDecoder(io.LimitReader(textfile.NewReader(f), maxLine)).Decode(&header)
	return header, err == nil && header.Format != 0
}

func atGateway(h history.Header) bool { return strings.HasPrefix(h.About, "recorded at") }

// read parses one part.
func read(path string) (*history.History, error) {
	f, err := textfile.Open(os.Open, path, history.MaxBytes)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var text io.Reader = f
	if start, torn := findTornLine(path); torn {
		text = io.LimitReader(f, start)
	}
	h, err := history.Read(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return h, nil
}

// findTornLine returns the offset of a last line that the gateway has written only in part, as when it was killed.
func findTornLine(path string) (start int64, torn bool) {
	if header, ok := readHeader(path); !ok || !atGateway(header) {
		return 0, false
	}
	f, err := os.Open(path)
	if err != nil {
		return 0, false
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return 0, false
	}
	tail := make([]byte, min(size, maxLine))
	if _, err := f.ReadAt(tail, size-int64(len(tail))); err != nil {
		return 0, false
	}

	last := tail[bytes.LastIndexByte(tail, '\n')+1:]
	err = json.NewDecoder(bytes.NewReader(last)).Decode(new(json.RawMessage))
	return size - int64(len(last)), errors.Is(err, io.ErrUnexpectedEOF)
}
