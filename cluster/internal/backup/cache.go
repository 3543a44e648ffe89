package backup

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/region/storage/objectstore"
)

// checkTTL is how long the result of a backup check is cached. It bounds how long damage that
// changes neither the file's size nor its modification time goes unnoticed.
const checkTTL = 10 * time.Minute

// fileChecks caches the results of verifying whole backup files, because the console polls the
// cluster's status, which needs them. Restore and recovery use it only to rank files, and verify their choice.
var fileChecks = checkCache{results: map[string]checkResult{}}

type checkCache struct {
	mu      sync.Mutex
	results map[string]checkResult
}

type checkResult struct {
	info Info
	err  error
	at   time.Time
}

// do calls check, or returns its cached result. The cache key is the file's name, size and
// modification time, plus variant, which tells different checks of one file apart. Successes are cached,
// and so are errors for which permanent returns true.
func (c *checkCache) do(
	ctx context.Context, file, variant string, permanent func(error) bool, check func() (Info, error),
) (Info, error) {
	version := fileVersion(ctx, file)
	if version == "" {
		return check()
	}
	key := fmt.Sprintf("%q %s %s", file, version, variant)
	c.mu.Lock()
	for k, r := range c.results {
		if time.Since(r.at).Abs() >= checkTTL {
			delete(c.results, k)
		}
	}
	r, ok := c.results[key]
	c.mu.Unlock()
	if ok {
		return r.info, r.err
	}
	info, err := check()
	if ctx.Err() == nil && (err == nil || permanent(err)) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.results[key] = checkResult{info, err, time.Now().Round(0)} // monotonic time stops during sleep
	}
	return info, err
}

// fileVersion returns the size and modification time of a file, or "" if they are unavailable.
func fileVersion(ctx context.Context, file string) string {
	if !objectstore.Remote(file) {
		info, err := os.Stat(file)
		if err != nil {
			return ""
		}
		return versionOf(info.Size(), info.ModTime())
	}
	dir, name := objectstore.Split(file)
	place, err := objectstore.Open(ctx, dir)
	if err != nil || name == "" {
		return ""
	}
	for f, err := range place.List(ctx, name[:len(name)-1]) { // starts just before name
		if err != nil || f.Name > name {
			break
		}
		if f.Name == name {
			return versionOf(f.Bytes, f.Time)
		}
	}
	return ""
}

func versionOf(size int64, modified time.Time) string { return fmt.Sprint(size, modified.UnixNano()) }
