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
	"github.com/meridian-kms/meridian/region/httpserver"
	"github.com/meridian-kms/meridian/region/sigv4"
)

// pipes is a listener whose connections dial makes.
type pipes struct {
	net.Listener
	conns  chan net.Conn
	closed chan struct{}
}

func (l pipes) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	l.conns <- far
	return near, nil
}

func (l pipes) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l pipes) Close() error {
	close(l.closed)
	return nil
}

// TestSDKRepeatsWhatComesTooLate has a dozen of AWS's clients of one account call at once where a call takes 0.4 s. Some are refused because
// they would wait for too long, and all succeed in the end, by nothing but the client's own repetitions.
func TestSDKRepeatsWhatComesTooLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := httpserver.NewFairQueue(1)
		// Else the scheduler would decide how many first calls wait in the strangers' line, and two lines may both stay short.
		turns.Know("111122223333", "111122223333")
		refused := 0 // by one at a time
		var mu sync.Mutex
		h := New(Config{
			Dispatch: new(fake).dispatch, RequestID: uuid.NewString,
			Verifier: &sigv4.Verifier{Credentials: sigv4.Development("aws"), Now: time.Now, Regions: func(string) bool { return true }},
			Admit: func(*kmsapi.Operation, *kmsapi.Call, kmsapi.Input) *kmsapi.Fault {
				time.Sleep(400 * time.Millisecond) // in virtual time
				return nil
			},
			Observe: func(o Outcome) {
				mu.Lock()
				defer mu.Unlock()
				if o.Code == kmsapi.ThrottlingException {
					refused++
				}
			},
		})
		s := httpserver.New(httpserver.Config{Handler: h, Turns: turns})
		l := pipes{conns: make(chan net.Conn), closed: make(chan struct{})}
		go func() { _ = s.Serve(l) }()
		transport := &http.Transport{DialContext: l.dial}
		var all sync.WaitGroup
		for range 12 {
			c := kms.New(kms.Options{
				Region: "eu-west-1", BaseEndpoint: aws.String("http://127.0.0.1"), HTTPClient: &http.Client{Transport: transport},
				Credentials: credentials.NewStaticCredentialsProvider("111122223333", "test", ""), RetryMaxAttempts: 10,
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
		if refused == 0 {
			t.Error("no call was refused: there was nothing to repeat")
		}
		t.Logf("%d refusals", refused)
		transport.CloseIdleConnections()
		s.Close()
	})
}
