package awsjson

import (
	"context"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/httpserver"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// pipeListener is a listener for in-memory connections created by its dial method.
type pipeListener struct {
	net.Listener
	conns  chan net.Conn
	closed chan struct{}
}

func (l pipeListener) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	l.conns <- far
	return near, nil
}

func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l pipeListener) Close() error {
	close(l.closed)
	return nil
}

// TestSDKRetriesWhenOverloaded overloads one account's fair queue with 24 SDK clients. Some
// requests must be throttled, and all must eventually succeed through the SDK's own retries.
func TestSDKRetriesWhenOverloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := httpserver.NewFairQueue(1)
		// Register the key first. Otherwise requests could split between the account's queue and
		// the unknown-key queue, and neither might overload.
		queue.SetAccount("111122223333", "111122223333")
		throttled := 0 // guarded by mu
		var mu sync.Mutex
		h := New(Config{
			Dispatch: new(fake).dispatch, RequestID: uuid.NewString,
			Verifier: &sigv4.Verifier{Credentials: sigv4.Development("aws"), Now: time.Now, Regions: func(string) bool { return true }},
			Admit: func(*kmsapi.Operation, *kmsapi.Call, kmsapi.Input) *kmsapi.Error {
				time.Sleep(4 * time.Second)
				return nil
			},
			Observe: func(o Outcome) {
				mu.Lock()
				defer mu.Unlock()
				if o.Code == kmsapi.ThrottlingException {
					throttled++
				}
			},
		})
		s := httpserver.New(httpserver.Config{Handler: h, FairQueue: queue})
		l := pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
		go func() { _ = s.Serve(l) }()
		transport := &http.Transport{DialContext: l.dial}
		var all sync.WaitGroup
		for range 24 {
			c := kms.New(kms.Options{
				Region: "eu-west-1", BaseEndpoint: aws.String("http://127.0.0.1"), HTTPClient: &http.Client{Transport: transport},
				Credentials: credentials.NewStaticCredentialsProvider("111122223333", "test", ""),
				// The SDK's backoff is random. With this many attempts, it outlasts all other requests.
				RetryMaxAttempts: 50,
			})
			all.Go(func() {
				for range 2 {
					if _, err := c.Encrypt(t.Context(), &kms.EncryptInput{KeyId: aws.String("k"), Plaintext: []byte{1}}); err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
		if throttled == 0 {
			t.Error("no request was throttled, so retries were not exercised")
		}
		t.Logf("%d requests throttled", throttled)
		transport.CloseIdleConnections()
		s.Close()
	})
}
