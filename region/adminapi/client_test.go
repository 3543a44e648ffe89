package adminapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/peer/fault"
)

// connect starts a test server and returns a client for it.
func connect(t *testing.T, h http.HandlerFunc) *Client {
	t.Helper()
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return &Client{addr: s.Listener.Addr().String(), http: s.Client()}
}

func TestClientRequests(t *testing.T) {
	var requests []string
	c := connect(t, func(w http.ResponseWriter, r *http.Request) {
		requests = append(requests, r.Method+" "+r.URL.RequestURI())
		switch r.URL.Path {
		case "/v1/status":
			fmt.Fprint(w, `{"name":"us-east-1/2","term":7}`)
		case "/v1/faults":
			var t fault.Table
			_ = json.NewDecoder(r.Body).Decode(&t)
			fmt.Fprintf(w, `{"version":%d}`, t.Version)
		case "/v1/members":
			if r.Method == http.MethodGet {
				fmt.Fprint(w, `[{"id":"a-b","addr":"127.0.0.1:1","voter":true}]`)
			}
		case "/v1/events":
			fmt.Fprint(w, `{"seq":1,"type":"A"}`+"\n"+`{"seq":2,"type":"B"}`+"\n")
		}
	})
	ctx := t.Context()
	if s, err := c.Status(ctx); err != nil || s.Name != "us-east-1/2" || s.Term != 7 {
		t.Errorf("status %+v, %v", s, err)
	}
	if v, err := c.SetFaults(ctx, fault.Table{Format: 1, Version: 9}); err != nil || v != 9 {
		t.Errorf("version %d, %v", v, err)
	}
	var types strings.Builder
	for e, err := range c.Events(ctx, EventQuery{Key: "a/b", From: 3, Follow: true}) {
		if err != nil {
			t.Fatal(err)
		}
		types.WriteString(e.Type)
	}
	member := Member{ID: "a-b", Addr: "127.0.0.1:1", Voter: true}
	if list, err := c.Members(ctx); err != nil || len(list) != 1 || list[0] != member {
		t.Errorf("members %+v, %v", list, err)
	}
	if err := errors.Join(c.AddMember(ctx, member), c.RemoveMember(ctx, "../a b")); err != nil {
		t.Error(err)
	}
	want := []string{
		"GET /v1/status",
		"PUT /v1/faults",
		"GET /v1/events?follow=1&from=3&key=a%2Fb",
		"GET /v1/members",
		"POST /v1/members",
		"DELETE /v1/members/..%2Fa%20b",
	}
	if types.String() != "AB" || strings.Join(requests, "\n") != strings.Join(want, "\n") {
		t.Errorf("events %q; asked\n%s", types.String(), strings.Join(requests, "\n"))
	}
}

// TestProfile checks that each profile is requested at its net/http/pprof path.
func TestProfile(t *testing.T) {
	var requests string
	c := connect(t, func(w http.ResponseWriter, r *http.Request) {
		requests = r.URL.RequestURI()
		fmt.Fprint(w, "a profile")
	})
	for kind, path := range map[string]string{
		"cpu": "/debug/pprof/profile?seconds=7", "heap": "/debug/pprof/heap?gc=1", "goroutine": "/debug/pprof/goroutine", "trace": "/debug/pprof/trace?seconds=7",
	} {
		var out strings.Builder
		if err := c.Profile(t.Context(), kind, 7, &out); err != nil || out.String() != "a profile" || requests != path {
			t.Errorf("%s: %q from %s, %v", kind, out.String(), requests, err)
		}
	}
	requests = ""
	for _, bad := range []struct {
		what    string
		seconds int
	}{{"cpu", 0}, {"cpu", MaxProfileSeconds + 1}, {"cmdline", 1}, {"../v1/shutdown", 1}, {"", 1}} {
		if err := c.Profile(t.Context(), bad.what, bad.seconds, &strings.Builder{}); err == nil || requests != "" {
			t.Errorf("asked for %q over %d seconds: %q", bad.what, bad.seconds, requests)
		}
	}
}

func TestErrorAndTruncatedResponses(t *testing.T) {
	for _, tc := range []struct{ body, wantErr string }{
		{`{"error":"no such thing"}`, "no such thing"},
		{`<html>`, "418"},
	} {
		c := connect(t, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusTeapot)
			fmt.Fprint(w, tc.body)
		})
		var no *ResponseError
		_, err := c.Checkpoint(t.Context())
		if !errors.As(err, &no) {
			t.Fatalf("body %q: Checkpoint returned %v, want a ResponseError", tc.body, err)
		}
		if no.Status != http.StatusTeapot {
			t.Errorf("body %q: Status = %v, want %v", tc.body, no.Status, http.StatusTeapot)
		}
		if !strings.Contains(err.Error(), tc.wantErr) {
			t.Errorf("body %q: error %q lacks %q", tc.body, err.Error(), tc.wantErr)
		}
	}
	c := connect(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"seq":1}`+"\n"+`{"se`) })
	n, last := 0, error(nil)
	for _, err := range c.Events(t.Context(), EventQuery{}) {
		n, last = n+1, err
	}
	if n != 2 || last == nil {
		t.Errorf("a log that breaks off: %d, %v", n, last)
	}
	c = connect(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"na`) })
	if _, err := c.Status(t.Context()); err == nil {
		t.Error("truncated response was accepted")
	}
}
