package clients

import (
	"io"

	"github.com/meridian-kms/meridian/cluster/judge/history"
)

// Picture is the former name of [Visualize].
//
// Deprecated: Use [Visualize].
func Picture(w io.Writer, h *history.History, o Options) (string, error) {
	return Visualize(w, h, o)
}
