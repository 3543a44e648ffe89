package httpserver_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/api/httpserver"
)

// TestServeInProcess covers each way an in-process request ends: a response, a panic, its deadline,
// cancellation by the caller, and server shutdown.
func TestServeInProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var after time.Duration // how long the last handler waited for cancellation
		s := httpserver.New(httpserver.Config{FairQueue: httpserver.NewFairQueue(1), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			if err := httpserver.AcquireSlot(r); err != nil {
				t.Error(err)
			}
			switch string(body) {
			case "wait":
				start := time.Now()
				<-r.Context().Done()
				after = time.Since(start)
			case "work":
				httpserver.ReleaseSlot(r.Context())
				time.Sleep(time.Second)
			case "leave":
				panic(http.ErrAbortHandler)
			case "break":
				panic("a defect")
			}
			_, _ = w.Write(append([]byte("done: "), body...))
		})})
		send := func(ctx context.Context, text string) (string, error) {
			r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/", strings.NewReader(text))
			if err != nil {
				t.Fatal(err)
			}
			a := httpserver.Response{Header: http.Header{}}
			err = s.ServeInProcess(r.Context(), r, time.Now().Add(time.Minute), &a)
			if wantOK := text != "break"; err == nil && (a.Status == http.StatusOK) != wantOK {
				t.Errorf("request %q: status = %d, want success: %t", text, a.Status, wantOK)
			}
			if a.Status != 0 && a.Header.Get("Content-Length") == "" {
				t.Errorf("request %q: the response has no Content-Length: %v", text, a.Header)
			}
			return string(a.Body), err
		}
		for text, want := range map[string]error{"ask": nil, "work": nil, "break": nil, "leave": http.ErrAbortHandler, "wait": context.DeadlineExceeded} {
			body, err := send(t.Context(), text)
			if !errors.Is(err, want) {
				t.Errorf("request %q: error = %v, want %v", text, err, want)
			}
			if err == nil && text != "break" && body != "done: "+text {
				t.Errorf("request %q: body = %q, want %q", text, body, "done: "+text)
			}
		}
		if after != time.Minute {
			t.Errorf("handler canceled after %v, want 1m", after)
		}

		ctx, leave := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, leave)
		if _, err := send(ctx, "wait"); err != nil || after != time.Second {
			t.Errorf("handler canceled after %v, want 1s: %v", after, err)
		}

		go func() { _, _ = send(t.Context(), "wait") }()
		synctest.Wait()
		short, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if err := s.Shutdown(short); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Shutdown with a request in flight returned %v", err)
		}
		if _, err := send(t.Context(), "ask"); !errors.Is(err, http.ErrServerClosed) {
			t.Errorf("request during shutdown: got %v, want ErrServerClosed", err)
		}
		_ = s.Close()
		synctest.Wait()
		if after != 10*time.Second {
			t.Errorf("the server was closed after 10 s, and the handler ended after %v", after)
		}
	})
}
