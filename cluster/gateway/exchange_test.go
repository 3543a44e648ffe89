package gateway

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// Fault rules also know the header of the SDK for PHP, but Regions do not deduplicate requests by it.
func TestOnlyDeduplicatedWritesMayReachTwoNodes(t *testing.T) {
	for header, want := range map[string]bool{"Amz-Sdk-Invocation-Id": true, "Aws-Sdk-Invocation-Id": false} {
		r := httptest.NewRequest(http.MethodPost, "/", nil)
		r.Header.Set("X-Amz-Target", "TrentService.CreateKey")
		r.Header.Set(header, "1")
		x := newExchange(nil, r, "id", []byte("{}"))
		if x.retryable() != want {
			t.Errorf("with %s: retryable is %t", header, !want)
		}
	}
}
