package console

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/meridian-kms/meridian/region/fault"
)

func TestPartitionBlamesOnlyItsOwnLink(t *testing.T) {
	var s linkStates
	s.Faults = []fault.Rule{{Kind: fault.Partition, A: "a", B: "b"}, {Kind: fault.Partition, A: "c", B: "d", OneWay: true}}
	for link, want := range map[[2]string]bool{
		{"a", "b"}: true, {"b", "a"}: true, {"c", "a"}: false, {"a", "c"}: false, {"c", "d"}: true, {"d", "c"}: false,
	} {
		if got := partitioned(s.Faults, link[0], link[1]); got != want {
			t.Errorf("%s to %s: partitioned %t, want %t", link[0], link[1], got, want)
		}
	}
}

func TestInspectorURLsServeTheConsole(t *testing.T) {
	mux := http.NewServeMux()
	new(console).handleInspector(mux)
	want := httptest.NewRecorder()
	servePage(want, httptest.NewRequest(http.MethodGet, Path, nil))
	for _, path := range []string{inspectPath, inspectPath + "/"} {
		got := httptest.NewRecorder()
		mux.ServeHTTP(got, httptest.NewRequest(http.MethodGet, path, nil))
		if got.Code != http.StatusOK || got.Body.String() != want.Body.String() {
			t.Errorf("%s: got status %d and %.80q, want the console's page", path, got.Code, got.Body)
		}
	}
}
