package integration_test

import (
	"net/http"
	"testing"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
)

func TestResetRejectsOtherSites(t *testing.T) {
	withServe(t, bubbletest.Options{}, func(t *testing.T, c *bubbletest.Cluster, _ api) {
		url := "http://" + c.File.Addr(c.File.Port) + controlapi.ResetPath
		for site, want := range map[string]int{"cross-site": 403, "same-site": 403, "same-origin": 204} {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, nil)
			kmstest.OK(t, err)
			r.Header.Set("Sec-Fetch-Site", site)
			resp, err := c.HTTP.Do(r)
			kmstest.OK(t, err)
			resp.Body.Close()
			if resp.StatusCode != want {
				t.Errorf("%s: got %s, want %d", site, resp.Status, want)
			}
		}
	})
}
