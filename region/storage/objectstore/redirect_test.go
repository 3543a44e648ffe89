package objectstore

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

func TestBucketInAnotherRegionThanEnvExported(t *testing.T) {
	for _, status := range []int{http.StatusMovedPermanently, http.StatusFound, http.StatusBadRequest} {
		t.Run(http.StatusText(status), func(t *testing.T) {
			var rejected atomic.Int32
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if !strings.Contains(r.Header.Get("Authorization"), "/eu-west-1/s3/") {
					rejected.Add(1)
					w.Header().Set("X-Amz-Bucket-Region", "eu-west-1")
					w.WriteHeader(status)
				}
			}))
			defer server.Close()

			b := openAfterEnv(t, "", "AWS_ACCESS_KEY_ID=OWN", "AWS_ENDPOINT_URL_S3="+server.URL)
			for range 2 {
				if _, err := b.head(t.Context(), "file"); err != nil {
					t.Fatalf("got %v, want a retry in the bucket's Region", err)
				}
			}
			if got := rejected.Load(); got != 1 {
				t.Errorf("%d requests went to the wrong Region, want only the first", got)
			}
		})
	}
}

func TestBucketRegionInErrorBody(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !strings.Contains(r.Header.Get("Authorization"), "/eu-west-1/s3/"):
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprint(w, "<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-west-1</Region></Error>")
		case strings.HasSuffix(r.URL.Path, "/invalid"):
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprint(w, "<Error><Code>InvalidArgument</Code></Error>")
		}
	}))
	defer server.Close()

	b := openAfterEnv(t, "", "AWS_ACCESS_KEY_ID=OWN", "AWS_ENDPOINT_URL_S3="+server.URL)
	if _, err := b.head(t.Context(), "file"); err != nil {
		t.Errorf("got %v, want a retry in the bucket's Region", err)
	}
	if _, err := b.head(t.Context(), "invalid"); !strings.Contains(fmt.Sprint(err), "InvalidArgument") {
		t.Errorf("got %v, want the code InvalidArgument from the body", err)
	}
}
