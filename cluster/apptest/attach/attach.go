// Package attach decides whether a test may use the server of `meridian explore` or `meridian chaos -- COMMAND`.
//
// A test that starts a server of its own meets none of their faults, so they must know of it. Before a test library
// chooses a server, it therefore sends the test's options to the URL in [Variable], where a [Broker] listens.
package attach

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
)

// Variable is the environment variable that holds the URL of the [Broker].
const Variable = "MERIDIAN_ATTACH_URL"

// A Request describes the server that a test needs. The libraries for Python, Node.js and Java send the same JSON.
type Request struct {
	Test         string   `json:"test"` // empty if a server reports its own start
	Regions      []string `json:"regions"`
	SeedFile     string   `json:"seedFile"`     // an absolute path, or empty
	IdentityFile string   `json:"identityFile"` // likewise
	StartsOwn    bool     `json:"own"`          // the test starts a server, whatever the response
}

type response struct {
	Attach bool `json:"attach"`
}

// Brokered reports whether this process runs under a [Broker].
func Brokered() bool { return os.Getenv(Variable) != "" }

// CanAttach reports whether the Broker lets a test use the server at MERIDIAN_ENDPOINT.
func CanAttach(ctx context.Context, r Request) (bool, error) {
	body, err := json.Marshal(r)
	if err != nil {
		return false, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, os.Getenv(Variable), bytes.NewReader(body))
	if err != nil {
		return false, fmt.Errorf("invalid %s: %w", Variable, err)
	}
	direct := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := direct.Do(req)
	if err != nil {
		return false, fmt.Errorf("no response at %s: %w", Variable, err)
	}
	defer resp.Body.Close()

	var out response
	if err := json.NewDecoder(resp.Body).Decode(&out); err != nil {
		return false, fmt.Errorf("unexpected response at %s: %s", Variable, resp.Status)
	}
	return out.Attach, nil
}
