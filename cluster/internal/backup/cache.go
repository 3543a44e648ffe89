package backup

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/region/storage"
)

// checkTTL bounds how long damage that changes neither size nor modification time goes unnoticed.
const checkTTL = 10 * time.Minute

// checks caches the results of reading whole backups for status, which the console polls. Restore
// and recovery never use it.
var checks = checkCache{results: map[string]checkResult{}}

type checkCache struct {
	mu      sync.Mutex
	results map[string]checkResult
}

type checkResult struct {
	info Info
	err  error
	at   time.Time
}

// do returns the result of check, which is cached for this version of file and for variant if it is
// a success or an error that permanent accepts.
func (c *checkCache) do(ctx context.Context, file, variant string, permanent func(error) bool, check func() (Info, error)) (Info, error) {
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
		c.results[key] = checkResult{info, err, time.Now()}
	}
	return info, err
}

// fileVersion returns the size and modification time of a file, or "" if they are unavailable.
func fileVersion(ctx context.Context, file string) string {
	if !storage.Remote(file) {
		info, err := os.Stat(file)
		if err != nil {
			return ""
		}
		return fmt.Sprint(info.Size(), info.ModTime().UnixNano())
	}
	dir, name := storage.Split(file)
	place, err := storage.Open(ctx, dir)
	if err != nil || name == "" {
		return ""
	}
	for f, err := range place.List(ctx, name[:len(name)-1]) { // starts just before name
		if err != nil || f.Name > name {
			break
		}
		if f.Name == name {
			return fmt.Sprint(f.Bytes, f.Time.UnixNano())
		}
	}
	return ""
}
