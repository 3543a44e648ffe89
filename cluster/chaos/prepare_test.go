package chaos

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/internal/wake"
)

// A rejectingTransport fails every request of one operation.
type rejectingTransport struct {
	next      http.RoundTripper
	operation string
}

func (t rejectingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if operationOf(r) != t.operation {
		return t.next.RoundTrip(r)
	}
	body := strings.NewReader(`{"__type": "ValidationException", "message": "the real error"}`)
	return &http.Response{StatusCode: http.StatusBadRequest, Header: http.Header{}, Body: io.NopCloser(body)}, nil
}

func TestFailedSetupGivesServersError(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	for _, operation := range []string{"CreateKey", "ReplicateKey", "Encrypt"} {
		synctest.Test(t, func(t *testing.T) {
			o := Options{For: time.Second}
			o.Transport = func(next http.RoundTripper) http.RoundTripper { return rejectingTransport{next, operation} }
			_, err := Run(t.Context(), newRecordedRun(t, "us-east-1", "eu-west-1").c, o)
			failed, ok := errors.AsType[*setupError](err)
			if !ok {
				t.Fatalf("%s: got the error %v, want a failed setup", operation, err)
			}

			report := failed.SetupReport()
			if report.Calls == 0 {
				t.Errorf("%s: the report has no requests", operation)
			}
			page := renderHTML(t, report)
			for _, want := range []string{operation, "the real error"} {
				if strings.Count(err.Error(), want) != 1 {
					t.Errorf("got the error %q, want %q in it once", err, want)
				}
				if !strings.Contains(page, want) {
					t.Errorf("%s: the report lacks %q", operation, want)
				}
			}
		})
	}
}

func TestSetupReportsLastCompleteAttempt(t *testing.T) {
	for timeout, want := range map[time.Duration]string{
		time.Second:     "the first attempt was cut short: no leader",
		3 * time.Second: "the real error", // during the pause
		5 * time.Second: "the real error", // during the second attempt
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			err := retrySetup(ctx, 2*time.Second, func() error {
				wake.Sleep(ctx, 2*time.Second)
				if ctx.Err() != nil {
					return errors.New("no leader")
				}
				return errors.New("the real error")
			})
			if err == nil || err.Error() != want {
				t.Errorf("after %v: got the error %v, want %q", timeout, err, want)
			}
		})
	}
}

func TestFailedSetupOfTemporaryClusterGetsNoAdvice(t *testing.T) {
	r := &run{Options: Options{Disposable: true}, report: &Report{}}
	_ = r.failSetup(errors.New("no replica: check `meridian faults`"))
	if got, want := r.report.Verdicts[0].Undecided, "no replica"; got != want {
		t.Errorf("the report gives the reason %q, want %q", got, want)
	}
}
