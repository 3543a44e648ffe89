package adminapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
)

// Profiles returns the names of the pprof profiles that a node serves. Profiles contain function
// names and counts, never memory contents.
func Profiles() []string {
	return []string{"cpu", "heap", "allocs", "goroutine", "block", "mutex", "trace"}
}

// MaxProfileSeconds is the longest profiling duration. It stays below the admin server's one-minute
// response timeout.
const MaxProfileSeconds = 50

// Profile writes the named profile to w, for `go tool pprof` or `go tool trace`. Only the cpu and
// trace profiles use seconds.
func (c *Client) Profile(ctx context.Context, kind string, seconds int, w io.Writer) error {
	if !slices.Contains(Profiles(), kind) || seconds < 1 || seconds > MaxProfileSeconds {
		return fmt.Errorf("invalid profile %q or duration of %d seconds", kind, seconds)
	}
	path := "/debug/pprof/" + kind
	switch kind {
	case "cpu":
		path = "/debug/pprof/profile?seconds=" + strconv.Itoa(seconds)
	case "trace":
		path += "?seconds=" + strconv.Itoa(seconds)
	case "heap":
		path += "?gc=1"
	}
	resp, err := c.do(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(w, resp.Body); err != nil {
		return fmt.Errorf("profile: %w", err)
	}
	return nil
}
