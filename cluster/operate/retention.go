package operate

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/region/layout"
)

// Retention configures how long nodes keep event log records. Zero fields keep the stored settings;
// the default is to keep records forever.
type Retention struct {
	KeepEvents string // keepForever, an age, a size or both: 90d, 10GiB or 90d,10GiB
	Archive    string // destination for expired records: a directory or s3://BUCKET/PREFIX
}

// keepForever is the KeepEvents value that disables event log truncation.
const keepForever = "forever"

// apply validates the retention settings and stores them in c. KeepEvents is keepForever, or an age, a
// size or both, separated by a comma. It replaces both stored limits, unless it is empty.
func (r Retention) apply(c *layout.Cluster) error {
	var h layout.History
	if c.History != nil {
		h = *c.History
	}
	if r.KeepEvents != "" {
		h.Millis, h.Bytes = 0, 0 // no limits
	}
	if r.KeepEvents != "" && r.KeepEvents != keepForever {
		for limit := range strings.SplitSeq(r.KeepEvents, ",") {
			if size, ok := parseSize(limit); ok {
				h.Bytes = size
				continue
			}
			age, err := ParseSpan(limit)
			if err != nil {
				return fmt.Errorf("%w: --keep-events %.40q is neither %s nor an age or a size such as 90d, "+
					"10GiB or 90d,10GiB", ErrUsage, r.KeepEvents, keepForever)
			}
			h.Millis = age.Milliseconds()
		}
	}
	if err := setLocation(&h.Archive, "--event-archive", r.Archive); err != nil {
		return err
	}
	c.History = &h
	if h == (layout.History{}) {
		c.History = nil
	}
	return nil
}

// parseSize parses a positive size such as 500MiB or 10GiB.
func parseSize(text string) (bytes int64, ok bool) {
	for i, unit := range []string{"MiB", "GiB", "TiB"} {
		if number, found := strings.CutSuffix(text, unit); found {
			n, err := strconv.ParseInt(number, 10, 20)
			return n << (20 + 10*i), err == nil && n > 0
		}
	}
	return 0, false
}
