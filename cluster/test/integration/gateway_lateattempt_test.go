package integration_test

import (
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
)

// A paused node may execute its copy of a write when it resumes, if the retry was rejected before it reached the leader.
func TestRejectedRetryHasUnknownOutcome(t *testing.T) {
	for operation, want := range map[string][]string{
		"DisableKey":  {"KMSInternalException", "ValidationException"},
		"DescribeKey": {"ValidationException", "ValidationException"},
	} {
		t.Run(operation, func(t *testing.T) {
			withFailover(t, 2, []string{firstRegion}, func(t *testing.T, f *failover) {
				f.stall(stall{until: time.Now().Add(4 * time.Second), probes: true}, firstRegion+"/1")
				var got []string
				for range 2 { // one for each node
					r := f.request(operation)
					r.Header.Set("Amz-Sdk-Invocation-Id", uuid.NewString())
					got = append(got, f.send(r).Type)
				}

				slices.Sort(got)
				if !slices.Equal(got, want) {
					t.Errorf("got the errors %q, want %q", got, want)
				}
			})
		})
	}
}
