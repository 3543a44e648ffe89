package integration_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/region/api/audit"
)

// clientOf returns a client of a server that always sends one response, and the notes that it receives.
func clientOf(t *testing.T, status int, body string, notes ...string) (*controlapi.Client, *[]string) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header()["Meridian-Note"] = notes
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}))
	t.Cleanup(server.Close)
	var received []string
	note := func(format string, args ...any) { received = append(received, fmt.Sprintf(format, args...)) }
	return &controlapi.Client{URL: server.URL, Note: note}, &received
}

// Commands fall back to the data directory if the server lacks a route, but not if it rejects a request.
func TestClientRecognizesUnknownRoutes(t *testing.T) {
	for _, tt := range []struct {
		status     int
		body, want string
	}{
		{404, `{"error": "unknown route /x"}`, "unknown route /x"},
		{404, "<html>", "is this a Meridian server"},
		{400, `{"__type": "UnknownOperationException"}`, "status 400 Bad Request; is this a Meridian server"},
	} {
		api, notes := clientOf(t, tt.status, tt.body, "100% done")
		failure, ok := errors.AsType[*controlapi.Error](api.Heal(t.Context()))
		if !ok || !strings.Contains(failure.Message, tt.want) {
			t.Errorf("%d %s: got %+v, want %q", tt.status, tt.body, failure, tt.want)
		}
		if !slices.Equal(*notes, []string{"100% done"}) {
			t.Errorf("%d %s: got the notes %q, want the server's", tt.status, tt.body, *notes)
		}
	}
}

type failingTransport struct{ before func() }

func (f failingTransport) RoundTrip(*http.Request) (*http.Response, error) {
	f.before()
	return nil, errors.New("connection failed")
}

func TestOutcomeOfAnInterruptedRequestIsUnknown(t *testing.T) {
	api := &controlapi.Client{URL: "http://127.0.0.1", HTTP: &http.Client{Transport: failingTransport{func() {}}}}
	if err := api.Heal(t.Context()); err == nil || errors.Is(err, client.ErrUnknown) {
		t.Errorf("without a server: got %v, want a definite error", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	api.HTTP.Transport = failingTransport{cancel}
	if err := api.Heal(ctx); !errors.Is(err, client.ErrUnknown) {
		t.Errorf("interrupted: got %v, want an unknown outcome", err)
	}
	if err := api.Inspector().Audit(ctx, client.AuditQuery{}, nil); err != nil {
		t.Errorf("an interrupted stream ended with %v, want no error", err)
	}
}

func TestStreamWithoutEndIsAnError(t *testing.T) {
	const warning = `{"warning": "a node is stopped"}` + "\n"
	ignore := func(*audit.Record) error { return nil }
	api, notes := clientOf(t, 200, warning+`{"end": true}`)
	if err := api.Inspector().Audit(t.Context(), client.AuditQuery{}, ignore); err != nil {
		t.Error(err)
	}
	if !slices.Equal(*notes, []string{"a node is stopped"}) {
		t.Errorf("got the notes %q, want the warning", *notes)
	}
	api, _ = clientOf(t, 200, warning)
	if err := api.Inspector().Audit(t.Context(), client.AuditQuery{}, ignore); !errors.Is(err, client.ErrUnknown) {
		t.Errorf("a truncated stream ended with %v, want an unknown outcome", err)
	}
}
