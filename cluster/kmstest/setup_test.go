package kmstest_test

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// fakeExplore receives the marks of set-up code, as `meridian explore` does. As an SDK's HTTP client,
// it counts the requests that are sent outside set-up code.
type fakeExplore struct {
	mu       sync.Mutex
	marks    []string
	depth    int
	unmarked int
}

func startFakeExplore(t *testing.T) *fakeExplore {
	e := new(fakeExplore)
	server := httptest.NewServer(e)
	t.Cleanup(server.Close)
	t.Setenv("MERIDIAN_EXPLORE_URL", server.URL)
	return e
}

func (e *fakeExplore) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.marks = append(e.marks, r.Method+" "+r.RequestURI)
	if r.URL.Path == "/setup/begin" {
		e.depth++
	} else {
		e.depth--
	}
	w.WriteHeader(http.StatusNoContent)
}

func (e *fakeExplore) Do(r *http.Request) (*http.Response, error) {
	e.mu.Lock()
	if e.depth == 0 {
		e.unmarked++
	}
	e.mu.Unlock()
	r.Close = true
	return http.DefaultClient.Do(r)
}

func TestSetupMarksTheAccount(t *testing.T) {
	e := startFakeExplore(t)
	server := kmstest.Start(t, kmstest.Regions("us-east-1"), kmstest.Account("111122223333"))
	user := server.In("us-east-1")
	t.Run("set-up code that stops its test", func(t *testing.T) {
		server.For(t).Setup(func() { t.Skip("on purpose: the skip is what is being tested") })
	})
	user.Make(false)
	user.As("test", "test").Make(false)
	_, _ = user.As("AKIAUNKNOWN", "test").Describe("alias/missing")

	var want []string
	for _, query := range []string{"?account=111122223333", "?account=111122223333", "?account=000000000000", ""} {
		want = append(want, "POST /setup/begin"+query, "POST /setup/end"+query)
	}
	if !slices.Equal(e.marks, want) {
		t.Errorf("got marks %q, want %q", e.marks, want)
	}
}

func TestHelpersAreSetupCode(t *testing.T) {
	e := startFakeExplore(t)
	server := kmstest.Start(t)
	observed := func(o *kms.Options) { o.HTTPClient = e }
	primary := server.In("us-east-1").With(observed)
	replica := server.In("eu-west-1").With(observed)

	key := primary.Make(true)
	primary.Replicate(key, replica)
	primary.Promote(key, replica)
	replica.Opens(primary.Seal(key, "a book"), "a book")
	primary.Keys()
	_, err := primary.ListKeys(t.Context(), &kms.ListKeysInput{})
	kmstest.OK(t, err)
	if e.unmarked != 1 {
		t.Errorf("%d requests were not marked as set-up code, want only the test's own", e.unmarked)
	}
}
