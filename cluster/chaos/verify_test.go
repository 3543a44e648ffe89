package chaos

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/internal/wake"
)

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// failWith returns a transport that responds with an API error.
func failWith(status int, code string) transportFunc {
	return func(*http.Request) (*http.Response, error) {
		body := io.NopCloser(strings.NewReader(`{"__type":"` + code + `"}`))
		return &http.Response{StatusCode: status, Header: http.Header{}, Body: body}, nil
	}
}

// interceptOperation sends the requests of one operation to a transport in place of the cluster.
func (r *recordedRun) interceptOperation(operation string, to http.RoundTripper) {
	r.factory.wrap = func(next http.RoundTripper) http.RoundTripper {
		return transportFunc(func(request *http.Request) (*http.Response, error) {
			if request.Header.Get("X-Amz-Target") == "TrentService."+operation {
				return to.RoundTrip(request)
			}
			return next.RoundTrip(request)
		})
	}
}

// newRunWithKeys returns a run of one Region, with a key in each slot.
func newRunWithKeys(t *testing.T) *recordedRun {
	const region = "us-east-1"
	r := newRecordedRun(t, region)
	c := r.factory.newClient("maker", "", 0, r.keys)
	key := c.createKey(t.Context(), newSlots(SingleRegion)[0], region, "")
	for _, at := range r.keys.in(region) {
		at.setKey(key)
	}
	return r
}

func TestFinalReadsMustBeServed(t *testing.T) {
	const operation = "GetKeyPolicy"
	rejectSlowly := func(request *http.Request) (*http.Response, error) {
		wake.Sleep(request.Context(), finalReadTimeout-time.Second)
		if err := request.Context().Err(); err != nil {
			return nil, err
		}
		return failWith(http.StatusBadRequest, "AccessDeniedException")(request)
	}
	for name, test := range map[string]struct {
		transport http.RoundTripper
		undecided string
	}{
		"internal error":  {failWith(http.StatusInternalServerError, "KMSInternalException"), "KMSInternalException"},
		"other 5xx error": {failWith(http.StatusServiceUnavailable, "DependencyTimeoutException"), "DependencyTimeout"},
		"no response":     {silentTransport{}, "deadline exceeded"},
		"slow rejections": {transportFunc(rejectSlowly), ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRunWithKeys(t)
				r.interceptOperation(operation, test.transport)
				r.finalReads(t.Context())

				got := r.convergence.Undecided
				if (got == "") != (test.undecided == "") || !strings.Contains(got, test.undecided) {
					t.Errorf("the run is undecided because of %q, want %q", got, test.undecided)
				}
				want := len(r.keys.in("us-east-1"))
				if test.undecided != "" {
					want = 1
				}
				if sent := countOperation(r.history(t), operation); sent != want {
					t.Errorf("sent %s %d times, want %d", operation, sent, want)
				}
			})
		})
	}
}

func countOperation(h *history.History, operation string) (n int) {
	for _, e := range h.Entries {
		if e.Operation == operation {
			n++
		}
	}
	return n
}

func TestUnservedProbeMakesRunUndecided(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRunWithKeys(t)
		r.report = &Report{Shape: ShapeOf(r.c)}
		r.keys.planned = r.keys.in("us-east-1")
		r.interceptOperation("DescribeKey", silentTransport{})
		r.probeReplicas(t.Context())

		want := "DescribeKey of key "
		if !strings.HasPrefix(r.convergence.Undecided, want) {
			t.Errorf("the run is undecided because of %q, want %q", r.convergence.Undecided, want)
		}
	})
}

func TestUnservedReadKeepsEarlierReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const reason = "some nodes were still not ready"
		r := newRunWithKeys(t)
		r.convergence.Undecided = reason
		r.interceptOperation("DescribeKey", silentTransport{})
		r.finalReads(t.Context())

		if r.convergence.Undecided != reason {
			t.Errorf("the run is undecided because of %q, want %q", r.convergence.Undecided, reason)
		}
	})
}

// The Region that finishes its reads first must still decrypt the data keys that the others generate in theirs.
func TestFinalReadsDecryptEverywhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		regions := []string{"us-east-1", "eu-west-1"}
		r := newRecordedRun(t, regions...)
		at := &slot{class: MovingPrimary, account: history.DefaultAccount}
		at.setKey(r.factory.newClient("maker", "", 0, r.keys).createKey(t.Context(), at, regions[0], ""))
		r.keys = &keyPool{planned: []*slot{at}}
		r.factory.wrap = func(next http.RoundTripper) http.RoundTripper {
			return transportFunc(func(request *http.Request) (*http.Response, error) {
				if strings.Contains(request.Header.Get("Authorization"), regions[1]) {
					time.Sleep(time.Second)
				}
				return next.RoundTrip(request)
			})
		}
		r.finalReads(t.Context())

		if got, want := countOperation(r.history(t), "Decrypt"), len(regions)*len(regions); got != want {
			t.Errorf("sent Decrypt %d times, want %d", got, want)
		}
	})
}
