package recording

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/meridian-kms/meridian/cluster/check/history"
)

// forChaos ends the description of a gateway's recording that `meridian chaos -- COMMAND` has saved.
const forChaos = ", for chaos"

// ByChaos reports whether `meridian chaos` wrote a recording, and so may replace it.
func ByChaos(h history.Header) bool {
	return h.About == "chaos" || strings.HasSuffix(h.About, forChaos)
}

// MarkByChaos returns the text of the recording f with a header for which [ByChaos] is true.
func MarkByChaos(f File, text []byte) ([]byte, error) {
	if ByChaos(f.Header) {
		return text, nil
	}
	f.Header.About += forChaos
	header, err := json.Marshal(f.Header)
	_, rest, _ := bytes.Cut(text, []byte("\n"))
	return append(append(header, '\n'), rest...), err
}
