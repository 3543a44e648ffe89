package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	awscredentials "github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/operate/inprocess"
)

// listKeysOnce is the program that testdata/explore.txtar explores. Its bug is that it never retries.
func listKeysOnce() {
	client := kms.New(kms.Options{
		Region: os.Getenv("AWS_REGION"), BaseEndpoint: new(os.Getenv("MERIDIAN_ENDPOINT")),
		Credentials: awscredentials.NewStaticCredentialsProvider("test", "test", ""), Retryer: aws.NopRetryer{},
	})
	if _, err := client.ListKeys(context.Background(), nil); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func TestOnlyAnEmptyMotoIsReset(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, tc := range []struct {
		name, data string
		status     int
		resets     int32
		message    string
	}{
		{"empty", `{"s3": {"FakeBucket": []}}`, http.StatusOK, 3, ""},
		{"only probed", `{"iam": {"AccountSummary": [{}]}, "s3": {"FakeGrantee": [{}]}}`, http.StatusOK, 3, ""},
		{"in use", `{"s3": {"FakeBucket": [{}]}, "sqs": {"Queue": []}}`, http.StatusOK, 0, "has data of s3, and"},
		{"unreadable", "", http.StatusInternalServerError, 0, "has data"},
		{"another emulator", "", http.StatusNotFound, 0, "warning"},
	} {
		var resets atomic.Int32
		emulator := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost && r.URL.Path == "/moto-api/reset" {
				resets.Add(1)
				return
			}
			w.WriteHeader(tc.status)
			w.Write([]byte(tc.data))
		}))
		t.Cleanup(emulator.Close)
		var stderr strings.Builder
		a := &app{err: &stderr, env: func(string) string { return "" }}
		flags := &programServerFlags{forwardTo: emulator.URL + "/"}

		upstream, err := flags.claimUpstream(t.Context(), a)
		if err == nil {
			for range 2 {
				var server inprocess.ServeConfig
				err := flags.configureServer(upstream.reset)(t.Context(), &server)
				if err != nil || server.Gateway.OtherServices == nil {
					t.Errorf("%s: the server does not forward: %v", tc.name, err)
				}
			}
			upstream.release(t.Context(), a)
		}
		if got := fmt.Sprint(stderr.String(), err); !strings.Contains(got, tc.message) {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.message)
		}
		if resets.Load() != tc.resets {
			t.Errorf("%s: got %d resets, want %d", tc.name, resets.Load(), tc.resets)
		}
	}
}
