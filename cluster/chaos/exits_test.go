package chaos_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/panics"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// logPanic returns a setup after which the log of node us-east-1/1 has a recovered panic from the start of the run.
func logPanic(t *testing.T) func(*bubbletest.Cluster) {
	return func(c *bubbletest.Cluster) {
		log, err := os.Create(c.Dir.Node("us-east-1/1").Log())
		kmstest.OK(t, err)
		defer log.Close()
		slog.New(slog.NewTextHandler(log, nil)).Error("request failed", panics.Details("oops"))
	}
}

const loggedPanic = "node us-east-1/1 recovered from a panic: oops"

func TestRecoveredPanicIsFoundAfterItsLogIsDeleted(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	report := runSchedule(t, 3, chaos.Options{For: 2 * time.Second}, "1s remove us-east-1/1 --for 1s", logPanic(t))
	wantVerdict(t, report, "exits", "VIOLATED", loggedPanic, "exits_test.go:")
}

func TestPanicOnlyWarnsInTestOfProgram(t *testing.T) {
	t.Parallel()
	var notes strings.Builder
	o := chaos.Options{For: time.Second}
	o.Note = func(format string, args ...any) { fmt.Fprintf(&notes, format+"\n", args...) }
	o.Drive = func(context.Context, func(context.Context, chaos.Fault) chaos.Applied) {}
	wantVerdict(t, runSchedule(t, 1, o, "", logPanic(t)), "exits", "ok")
	if !strings.Contains(notes.String(), loggedPanic) {
		t.Errorf("got the notes %q, want a warning of the panic", &notes)
	}
}

// internalErrors is a transport on which every request gets status 500.
type internalErrors struct{}

func (internalErrors) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusInternalServerError, Header: http.Header{}, Body: http.NoBody}, nil
}

func TestPanicBeforeTheLoadIsAViolation(t *testing.T) {
	t.Parallel()
	o := chaos.Options{For: time.Second}
	o.Transport = func(http.RoundTripper) http.RoundTripper { return internalErrors{} }
	report := runSchedule(t, 1, o, "", logPanic(t))
	wantVerdict(t, report, "exits", "VIOLATED", loggedPanic)
	kmstest.OK(t, report.WriteHTML(io.Discard))
}
