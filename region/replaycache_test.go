package region

import (
	"fmt"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// A signature can be reused for two seconds, or for longer with the same request ID. The cache is
// bounded, and evicted signatures are still rejected.
func TestReplayCache(t *testing.T) {
	const atStart = 0
	var s replayCache
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	sign := func(n int) string { return fmt.Sprintf("%032x%032x", n, 0) }
	call := func(n int, signedAt, after time.Duration, request string) bool {
		return s.admit(&kmsapi.Call{Signature: sign(n), RequestID: request, SignedAt: start.Add(signedAt)}, start.Add(after)) == nil
	}
	for _, tt := range []struct {
		name    string
		n       int
		after   time.Duration
		request string
		good    bool
	}{
		{"first use", 1, 0, "1", true},
		{"identical request one second later", 1, time.Second, "2", true},
		{"replay", 1, 3 * time.Second, "3", false},
		{"forwarding retry", 1, 4 * time.Second, "1", true},
		{"another", 2, 4 * time.Second, "4", true},
		{"replay minutes later", 1, 4 * time.Minute, "5", false},
	} {
		if got := call(tt.n, atStart, tt.after, tt.request); got != tt.good {
			t.Errorf("%s: accepted = %t, want %t", tt.name, got, tt.good)
		}
	}
	if s.admit(&kmsapi.Call{}, start) != nil || s.admit(&kmsapi.Call{}, start.Add(time.Hour)) != nil {
		t.Error("unsigned request was rejected")
	}
	for i := range maxSignatures + 10 {
		signedAt := time.Duration(i%300) * time.Second
		call(10+i, signedAt, 5*time.Minute, "6")
	}
	if s.count > maxSignatures {
		t.Errorf("%d signatures are remembered", s.count)
	}
	if call(1, atStart, 5*time.Minute, "7") {
		t.Error("evicted signature was accepted again")
	}
	var flooded replayCache
	for i := range maxSignatures + 2 {
		flooded.admit(&kmsapi.Call{Signature: sign(i), RequestID: "x", SignedAt: start}, start)
	}
	if flooded.admit(&kmsapi.Call{Signature: sign(1 << 30), RequestID: "y", SignedAt: start}, start) != nil {
		t.Error("flooding the cache locked out another client")
	}
	if call(1<<30, 10*time.Minute, 12*time.Minute, "8"); len(s.minutes) > 8 {
		t.Errorf("%d minutes are remembered", len(s.minutes))
	}
}
