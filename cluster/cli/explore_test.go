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

	"github.com/meridian-kms/meridian/cluster/internal/server/embedded"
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

func TestExploreResetsTheEmulatorBeforeEachRun(t *testing.T) {
	for status, warnings := range map[int]int{http.StatusOK: 0, http.StatusNotFound: 1} {
		var resets atomic.Int32
		emulator := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost && r.URL.Path == "/moto-api/reset" {
				resets.Add(1)
			}
			w.WriteHeader(status)
		}))
		var stderr strings.Builder
		a := &app{err: &stderr, env: func(string) string { return "" }}
		configure := (&programServerFlags{forwardTo: emulator.URL + "/"}).configureServer(a)
		for range 2 {
			var server embedded.Config
			if err := configure(t.Context(), &server); err != nil || server.Door.OtherServices == nil {
				t.Errorf("status %d: the server does not forward: %v", status, err)
			}
		}
		if resets.Load() != 2 || strings.Count(stderr.String(), "warning") != warnings {
			t.Errorf("status %d: %d resets and the output %q", status, resets.Load(), &stderr)
		}
		emulator.Close()
	}
}
