package layout

import (
	"os"
	"sync"
)

// Followed caches the parsed contents of a file and reloads them when the file changes. It is safe
// for concurrent use.
type Followed[T any] struct {
	path string
	read func() (T, error)

	mu    sync.Mutex
	seen  os.FileInfo // file metadata at the last read
	value T
	err   error
}

// Follow returns a Followed that calls read whenever the file at path has changed.
func Follow[T any](path string, read func() (T, error)) *Followed[T] {
	return &Followed[T]{path: path, read: read}
}

// Load returns the file's current contents. It calls stat each time and rereads the file only if it
// changed. On failure, it returns the last good value with the error.
func (f *Followed[T]) Load() (T, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	info, err := os.Stat(f.path)
	if err != nil {
		f.seen = nil
		return f.value, err
	}
	unchanged := f.seen != nil && os.SameFile(f.seen, info) &&
		f.seen.ModTime().Equal(info.ModTime()) && f.seen.Size() == info.Size()
	if unchanged {
		return f.value, f.err
	}
	f.seen = info
	value, err := f.read()
	f.err = err
	if err == nil {
		f.value = value
	}
	return f.value, f.err
}
