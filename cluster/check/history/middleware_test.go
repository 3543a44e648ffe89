package history

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/kms"
)

// Only the gateway keeps a failed attempt from taking effect after its retry was rejected.
func TestOutcomeOfRejectedRetry(t *testing.T) {
	for _, tc := range []struct {
		direct   bool
		failures int64
		want     Outcome
	}{{false, 1, Rejected}, {true, 0, Rejected}, {true, 1, Unknown}} {
		var file bytes.Buffer
		r, err := NewRecorder(&file, Header{})
		if err != nil {
			t.Fatal(err)
		}
		var attempts atomic.Int64
		respond := func(w http.ResponseWriter, _ *http.Request) {
			if attempts.Add(1) <= tc.failures {
				w.WriteHeader(http.StatusInternalServerError)
				return
			}
			w.WriteHeader(http.StatusBadRequest)
			io.WriteString(w, `{"__type":"KMSInvalidStateException"}`)
		}
		client := newTestClient(t, r, Client{Name: "c", Region: "us-east-1", Direct: tc.direct}, respond)
		_, err = client.DisableKey(t.Context(), &kms.DisableKeyInput{KeyId: new("k")}, func(o *kms.Options) {
			o.Retryer = retry.AddWithMaxBackoffDelay(retry.NewStandard(), time.Millisecond)
		})
		if err == nil {
			t.Fatal("DisableKey succeeded")
		}

		if err := r.Flush(); err != nil {
			t.Fatal(err)
		}
		h, err := Read(&file)
		if err != nil {
			t.Fatal(err)
		}
		if got := h.Entries[0].Outcome; got != tc.want {
			t.Errorf("direct: %t, after %d failed attempts: got %q, want %q", tc.direct, tc.failures, got, tc.want)
		}
	}
}

func TestThrottledAttemptsAreRecorded(t *testing.T) {
	var file bytes.Buffer
	r, err := NewRecorder(&file, Header{})
	if err != nil {
		t.Fatal(err)
	}
	var attempts atomic.Int64
	client := newTestClient(t, r, Client{Name: "c", Region: "us-east-1"}, func(w http.ResponseWriter, _ *http.Request) {
		n := attempts.Add(1)
		w.Header().Set("X-Amzn-Requestid", strconv.FormatInt(n, 10))
		switch n {
		case 1:
			w.WriteHeader(http.StatusInternalServerError)
		case 2:
			w.WriteHeader(http.StatusBadRequest)
			io.WriteString(w, `{"__type":"ThrottlingException"}`)
		}
	})
	_, err = client.DisableKey(t.Context(), &kms.DisableKeyInput{KeyId: new("k")}, func(o *kms.Options) {
		o.Retryer = retry.AddWithMaxBackoffDelay(retry.NewStandard(), time.Millisecond)
	})
	if err := errors.Join(err, r.Flush()); err != nil {
		t.Fatal(err)
	}

	h, err := Read(&file)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := h.Entries[0].ThrottledIDs, []string{"2"}; !slices.Equal(got, want) {
		t.Errorf("got the throttled attempts %q, want %q", got, want)
	}
}
