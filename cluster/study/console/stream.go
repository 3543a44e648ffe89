package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"
)

// streamWriteTimeout disconnects a browser that stops reading the event stream.
const streamWriteTimeout = 30 * time.Second

// live serves state updates by long polling or, if the client accepts text/event-stream, as
// server-sent events. The query holds the version (mark) of each part of the state that the client
// already has.
func (c *console) live(w http.ResponseWriter, r *http.Request) {
	marks := r.URL.Query()
	streams := strings.Contains(r.Header.Get("Accept"), "text/event-stream")
	out := http.NewResponseController(w)
	for {
		updates := c.page.Next(r.Context(), marks) // blocks; nil after a disconnect or a shutdown
		switch {
		case updates == nil && !streams:
			writeError(w, http.StatusServiceUnavailable, "The gateway is shutting down.")
			return
		case !streams:
			writeJSON(w, http.StatusOK, updates)
			return
		case updates == nil:
			return
		}
		text, err := json.Marshal(updates)
		if err != nil {
			return // cannot happen: the values are already valid JSON
		}
		w.Header().Set("Content-Type", "text/event-stream")
		_ = out.SetWriteDeadline(time.Now().Add(streamWriteTimeout)) // test recorders do not support deadlines
		if _, err := fmt.Fprintf(w, "data: %s\n\n", text); err != nil || out.Flush() != nil {
			return
		}
		for part, update := range updates {
			marks.Set(part, update.Mark)
		}
	}
}
