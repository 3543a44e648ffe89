package chaos

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

func TestEarlyRetryMeetsItsFirstAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		inFlight := map[string]int{} // by invocation ID
		respond := func(r *http.Request) (*http.Response, error) {
			id := r.Header.Get("Amz-Sdk-Invocation-Id")
			mu.Lock()
			inFlight[id]++
			isRetry := inFlight[id] > 1
			mu.Unlock()
			if !isRetry {
				time.Sleep(2 * earlyRetryTimeout)
			}
			mu.Lock()
			defer mu.Unlock()
			inFlight[id]--
			return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}"))}, nil
		}
		client := kms.New(kms.Options{Region: "us-east-1", HTTPClient: smithyhttp.ClientDoFunc(respond)})
		for range 20 { // the SDK's usual backoff is random, and sometimes short enough
			began := time.Now()
			_, err := client.EnableKey(t.Context(), &kms.EnableKeyInput{KeyId: new("k")}, retryEarly)
			if took := time.Since(began); err != nil || took >= 2*earlyRetryTimeout {
				t.Errorf("got %v after %s of virtual time, want the response to the retry", err, took)
			}
		}
		time.Sleep(2 * earlyRetryTimeout) // for the first attempt
	})
}
