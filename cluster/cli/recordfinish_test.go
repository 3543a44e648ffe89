package cli

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/kmstest"
)

func TestInterruptedFinishKeepsRecording(t *testing.T) {
	file := filepath.Join(t.TempDir(), "run.jsonl")
	service := kmstest.Start(t, kmstest.Private(), kmstest.Regions("us-east-1"))
	server, err := frontdoor.FetchOverviewAt(t.Context(), service.URL)
	kmstest.OK(t, err)
	c, err := client.Open(server.Folder, t.Logf)
	kmstest.OK(t, err)
	_, err = frontdoor.StartRecording(t.Context(), c, file, 1<<20)
	kmstest.OK(t, err)

	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	a := &app{out: io.Discard, err: io.Discard, env: os.Getenv}
	if err := a.finishRecording(interrupted, c, file, finishFlags{}); !errors.Is(err, context.Canceled) {
		t.Errorf("got the error %v, want the interruption", err)
	}
	if _, err := frontdoor.CurrentRecording(t.Context(), c); err != nil {
		t.Errorf("got %v, want the recording to continue", err)
	}
}
