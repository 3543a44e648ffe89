package gateway

import "testing"

const invocationHeader = "Amz-Sdk-Invocation-Id"

// Fault rules also know the header of the SDK for PHP, but Regions do not deduplicate requests by it.
func TestOnlyDeduplicatedWritesMayReachTwoNodes(t *testing.T) {
	for header, want := range map[string]bool{invocationHeader: true, "Aws-Sdk-Invocation-Id": false} {
		x := newExchange(nil, newRequest("a", "CreateKey", "test", header, "1"), "id", []byte("{}"))
		if x.retryable() != want {
			t.Errorf("with %s: retryable is %t", header, !want)
		}
	}
}
