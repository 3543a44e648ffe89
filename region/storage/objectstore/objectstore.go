// Package objectstore stores backups and archived event log segments in a local directory or an
// S3-compatible bucket.
//
// Files are written atomically and are immutable. A Place buffers at most two upload parts in
// memory, whatever the file size. Callers verify file contents: backups and archives carry their
// own digests.
//
// A crash during Put may leave a temporary file whose name starts with a dot, or an incomplete
// multipart upload. List shows neither. No goroutine outlives a call.
package objectstore

import (
	"context"
	"fmt"
	"io"
	"iter"
	"path/filepath"
	"strings"
	"time"
)

// Place is a storage location: a local directory or an S3 prefix.
type Place interface {
	// Put stores the contents of r as a new file, or returns fs.ErrExist if the name is taken. If r
	// fails, Put stores nothing and returns that error, so r can validate the stream and reject it
	// at the end.
	Put(ctx context.Context, name string, r io.Reader) error
	// Get opens a file, or returns fs.ErrNotExist. Storage errors, including those from Read, are
	// *fs.PathError, so that callers can distinguish a broken connection from a corrupt file.
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	// List yields the files whose names sort after the given name, in order.
	List(ctx context.Context, after string) iter.Seq2[File, error]
	// Delete removes a file. A missing file is not an error.
	Delete(ctx context.Context, name string) error
	// String returns the location in the form that Open accepts.
	String() string
}

// File describes a stored file.
type File struct {
	Name  string
	Bytes int64
	Time  time.Time // time of upload, by the storage's clock
}

// scheme is the URL prefix of S3 locations.
const scheme = "s3://"

// Open returns the Place for a directory or an s3://BUCKET/PREFIX URL, without checking that it
// exists. The first Put creates a directory. S3 credentials, Region and endpoint are resolved as in
// the AWS CLI.
func Open(ctx context.Context, place string) (Place, error) {
	if !Remote(place) {
		return localDir(filepath.Clean(place)), nil
	}
	name, prefix, _ := strings.Cut(strings.TrimPrefix(place, scheme), "/")
	if name == "" {
		return nil, fmt.Errorf("%q has no bucket name: use s3://BUCKET/PREFIX", place)
	}
	prefix = strings.TrimRight(prefix, "/")
	if prefix != "" {
		prefix += "/"
	}
	return openBucket(ctx, name, prefix)
}

// Remote reports whether a location is an S3 URL rather than a local path.
func Remote(place string) bool { return strings.HasPrefix(place, scheme) }

// Split splits a path or S3 URL into location and file name. The name is empty if file ends with a
// slash.
func Split(file string) (place, name string) {
	i := strings.LastIndexByte(file, '/')
	switch {
	case Remote(file) && i < len(scheme): // bucket name only
		return file, ""
	case i < 0:
		return ".", file
	}
	return file[:i+1], file[i+1:]
}

// Join returns the full path or URL of a file in p. It is the inverse of [Split].
func Join(p Place, name string) string {
	return strings.TrimSuffix(p.String(), "/") + "/" + name
}

// check rejects a name that is not a single path element. Names may come from untrusted input.
func check(name string) error {
	if name == "" || name == "." || name == ".." || strings.ContainsAny(name, "/\x00") {
		return fmt.Errorf("invalid file name %q", name)
	}
	return nil
}
