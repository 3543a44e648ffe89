package page

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Feed is an append-only list that retains its newest entries. When a [Part] returns a Feed, each
// client receives only the entries that it lacks.
type Feed struct {
	// Source identifies the data that the entries describe. It must be set before the first use, if at all.
	Source string

	limit int

	mu    sync.Mutex
	id    string // unique per Feed, to detect cursors from an earlier one
	first int    // sequence number of list[0]
	list  []json.RawMessage
}

// newFeed returns a Feed that serves the newest limit entries.
func newFeed(limit int) *Feed {
	return &Feed{limit: limit, id: strconv.FormatInt(time.Now().UnixNano(), 36)}
}

// Add appends the JSON encoding of entry.
func (f *Feed) Add(entry any) {
	text, err := json.Marshal(entry)
	if err != nil {
		return // all entry types can be marshaled
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.list) >= 2*f.limit { // trim in batches to amortize copying
		f.first += len(f.list) - f.limit
		f.list = append([]json.RawMessage{}, f.list[len(f.list)-f.limit:]...)
	}
	f.list = append(f.list, text)
}

// FeedDelta holds the entries of a [Feed] that a client lacks.
type FeedDelta struct {
	Replace bool              `json:"whole"` // List replaces the client's entries instead of extending them
	List    []json.RawMessage `json:"list"`
	Source  string            `json:"source,omitempty"` // see Feed.Source; set only with Replace
	// Dropped means that older entries than those of List are gone. It is set only with Replace.
	Dropped bool `json:"dropped,omitempty"`
}

// since returns the entries after the cursor mark, or all retained entries if mark is unknown or
// too old.
func (f *Feed) since(mark string) Update {
	f.mu.Lock()
	defer f.mu.Unlock()
	end := f.first + len(f.list)
	now := Update{Mark: fmt.Sprint(f.id, ".", end)}
	if now.Mark == mark {
		return now
	}
	more := FeedDelta{Replace: true, List: append([]json.RawMessage{}, f.list[max(0, len(f.list)-f.limit):]...)}
	more.Source = f.Source
	more.Dropped = end > len(more.List)
	if id, n, _ := strings.Cut(mark, "."); id == f.id {
		if n, err := strconv.Atoi(n); err == nil && n >= end-len(more.List) && n <= end {
			more = FeedDelta{List: f.list[n-f.first:]}
		}
	}
	now.Value, _ = json.Marshal(more) // the entries are already valid JSON
	return now
}
