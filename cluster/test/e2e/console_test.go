package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/study/console"
)

// TestConsole uses the web console's API to partition two Regions, replicate a key across the
// partition and heal it.
func TestConsole(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := serve(t)
	act := func(format string, args ...any) (output struct {
		Output struct{ KeyMetadata struct{ KeyId string } }
	},
	) {
		t.Helper()
		s.consoleRequest(t, http.MethodPost, "act", fmt.Sprintf(format, args...), &output)
		return output
	}
	// replica polls the console until it shows the replica in the wanted state.
	replica := func(want string) {
		t.Helper()
		kmstest.Eventually(t, "the replica is "+want, func() error {
			var update struct{ Keys struct{ Value view.Keys } }
			s.consoleRequest(t, http.MethodGet, "live", "", &update)
			for _, row := range update.Keys.Value.Rows {
				for i, region := range update.Keys.Value.Regions {
					if m := row.Members[i]; region == west && m != nil && (m.Requested && want == "promised" || m.State == want) {
						return nil
					}
				}
			}
			return fmt.Errorf("the keys are %+v", update.Keys.Value)
		})
	}
	key := act(`{"do":"call","call":"CreateKey","at":[%q],"account":"000000000000","input":{"MultiRegion":true}}`, east).Output.KeyMetadata.KeyId
	act(`{"do":"partition","at":[%q,%q]}`, east, west)
	act(`{"do":"call","call":"ReplicateKey","at":[%q],"account":"000000000000","input":{"KeyId":%q,"ReplicaRegion":%q}}`, east, key, west)
	replica("promised")
	act(`{"do":"heal","at":[]}`)
	replica("Enabled")

	var page view.Comparison
	s.consoleRequest(t, http.MethodGet, "key?id="+key, "", &page)
	if len(page.States) != len(regions()) || len(page.Behind)+len(page.Violations) > 0 {
		t.Errorf("the key's page: %+v", page)
	}
	kmstest.Eventually(t, "the events have a cause", func() error {
		var update struct {
			Events struct{ Value json.RawMessage }
		}
		s.consoleRequest(t, http.MethodGet, "live", "", &update)
		if text := string(update.Events.Value); !strings.Contains(text, `"record":"ReplicaCreated `) || !strings.Contains(text, `"from":{"region":"`+east) {
			return fmt.Errorf("events: %s", text)
		}
		return nil
	})
}

// consoleRequest sends a request to the web console's API and decodes the JSON response into out.
func (s *server) consoleRequest(t *testing.T, method, path, body string, out any) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method,
		"http://"+s.gatewayAddr()+console.Path+path, strings.NewReader(body))
	ok(t, err)
	r.Header.Set(console.CSRFHeader, "1")
	resp, err := http.DefaultClient.Do(r)
	ok(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK || json.Unmarshal(text, out) != nil {
		t.Fatalf("%s %s: response = %d %s, %v; want 200 with JSON", path, body, resp.StatusCode, text, err)
	}
}
