package objectstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/meridian-kms/meridian/region/storage/objectstore/storagetest"
)

// WithoutPauses shortens the SDK's retry backoff to a millisecond, to keep tests fast.
func WithoutPauses(p Place) Place {
	if b, is := p.(*bucket); is {
		b.Client = s3.New(b.Options(), func(o *s3.Options) { o.Retryer = retry.AddWithMaxBackoffDelay(o.Retryer, time.Millisecond) })
	}
	return p
}

// TestOtherClouds covers Google Cloud Storage, which rewrites a header, and Alibaba OSS, which
// requires virtual-hosted buckets. Errors must include the provider's error code.
func TestOtherClouds(t *testing.T) {
	for name, set := range map[string]func(*storagetest.Server){
		"Google":  func(s *storagetest.Server) { s.Google = true },
		"Alibaba": func(s *storagetest.Server) { s.Alibaba = true },
	} {
		t.Run(name, func(t *testing.T) {
			server := storagetest.S3(t)
			set(server)
			_, local, _ := strings.Cut(server.Env[0], "=http://")
			if server.Alibaba {
				t.Setenv("AWS_ENDPOINT_URL_S3", "http://"+storagetest.AlibabaHost)
			}
			b, err := openBucket(t.Context(), storagetest.Bucket, "some/where/")
			if err != nil {
				t.Fatal(err)
			}
			o := b.Options()
			o.HTTPClient = &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, network, local) // dial the test server for every host name
			}}}
			b.Client = s3.New(o)
			WithoutPauses(b)

			for name, text := range map[string][]byte{"short": []byte("a key"), "long": bytes.Repeat([]byte("0123456789"), partBytes/8)} {
				if err := b.Put(t.Context(), name, bytes.NewReader(text)); err != nil {
					t.Fatal(err)
				}
				r, err := b.Get(t.Context(), name)
				if err != nil {
					t.Fatal(err)
				}
				if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, text) {
					t.Errorf("%s came back with %d bytes of %d: %v", name, len(got), len(text), err)
				}
				r.Close()
			}
			var found []string
			for f, err := range b.List(t.Context(), "") {
				if err != nil {
					t.Fatal(err)
				}
				found = append(found, f.Name)
			}
			if strings.Join(found, " ") != "long short" {
				t.Errorf("it lists %q", found)
			}
			server.Before = func(*http.Request) int { return http.StatusForbidden }
			if err := b.Put(t.Context(), "never", strings.NewReader("")); err == nil || !strings.Contains(err.Error(), "SlowDown") {
				t.Errorf("error lacks the provider's code: %v", err)
			}
		})
	}
}

func TestStalledRequestIsRetriedAndReported(t *testing.T) {
	defer func(was time.Duration) { stallTimeout = was }(stallTimeout)
	stallTimeout = 50 * time.Millisecond
	storagetest.S3(t)
	var attempts atomic.Int32
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		attempts.Add(1)
		<-r.Context().Done()
	}))
	t.Setenv("AWS_ENDPOINT_URL_S3", silent.URL)
	b, err := openBucket(t.Context(), storagetest.Bucket, "")
	if err != nil {
		t.Fatal(err)
	}
	_, err = WithoutPauses(b).Get(t.Context(), "backup")
	silent.Close()
	if !errors.Is(err, os.ErrDeadlineExceeded) || !strings.Contains(err.Error(), "exceeded maximum number of attempts") {
		t.Errorf("got %v after %d requests, want a timeout of every attempt", err, attempts.Load())
	}
}

func TestWrappedEOFIsNotTheEnd(t *testing.T) {
	storagetest.S3(t)
	b, err := openBucket(t.Context(), storagetest.Bucket, "")
	if err != nil {
		t.Fatal(err)
	}
	broken := fmt.Errorf("read frame: %w", io.EOF)
	if err := b.Put(t.Context(), "backup", iotest.ErrReader(broken)); !errors.Is(err, broken) {
		t.Errorf("got %v, want the reader's error", err)
	}
}
