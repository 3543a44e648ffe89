package cli

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/gateway/recorder"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/panics"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestInterruptedFinishKeepsRecording(t *testing.T) {
	file := filepath.Join(t.TempDir(), "run.jsonl")
	service := kmstest.Start(t, kmstest.Private(), kmstest.Regions("us-east-1"))
	server, err := gateway.FetchOverviewAt(t.Context(), service.URL)
	kmstest.OK(t, err)
	c, err := client.Open(server.Dir, t.Logf)
	kmstest.OK(t, err)
	_, err = recorder.Start(t.Context(), c, file, 1<<20)
	kmstest.OK(t, err)

	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	a := &app{out: io.Discard, err: io.Discard, env: os.Getenv}
	if err := a.finishRecording(interrupted, c, file, finishFlags{}); !errors.Is(err, context.Canceled) {
		t.Errorf("got the error %v, want the interruption", err)
	}
	if _, err := recorder.Current(t.Context(), c); err != nil {
		t.Errorf("got %v, want the recording to continue", err)
	}
}

func TestFinishNamesSetLag(t *testing.T) {
	file := filepath.Join(t.TempDir(), "run.jsonl")
	service := kmstest.Start(t, kmstest.Regions("us-east-1", "eu-west-1"), kmstest.Flags("--lag", "slow-replicas"))
	server, err := gateway.FetchOverviewAt(t.Context(), service.URL)
	kmstest.OK(t, err)
	c, err := client.Open(server.Dir, t.Logf)
	kmstest.OK(t, err)
	_, err = recorder.Start(t.Context(), c, file, 1<<20)
	kmstest.OK(t, err)
	east := service.In("us-east-1")
	key := east.Make(true)
	_, err = east.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: &key, ReplicaRegion: new("eu-west-1")})
	kmstest.OK(t, err)

	var output strings.Builder
	a := &app{out: &output, err: &output, env: os.Getenv}
	err = a.finishRecording(t.Context(), c, file, finishFlags{timeout: 100 * time.Millisecond})
	if !errors.Is(err, errInconclusive) {
		t.Errorf("got the error %v, want an inconclusive check", err)
	}
	if first, _, _ := strings.Cut(output.String(), "\n"); !strings.Contains(first, "set_lag") {
		t.Errorf("the first line is %q, want it to name set_lag", first)
	}
	if strings.Contains(output.String(), "`") {
		t.Errorf("the output recommends a command that needs the cluster:\n%s", &output)
	}
}

func TestFinishOnlyWarnsOfRecoveredPanic(t *testing.T) {
	file := filepath.Join(t.TempDir(), "run.jsonl")
	service := kmstest.Start(t, kmstest.Private(), kmstest.Regions("us-east-1"))
	server, err := gateway.FetchOverviewAt(t.Context(), service.URL)
	kmstest.OK(t, err)
	c, err := client.Open(server.Dir, t.Logf)
	kmstest.OK(t, err)
	_, err = recorder.Start(t.Context(), c, file, 1<<20)
	kmstest.OK(t, err)
	service.In("us-east-1").Make(false)

	var log strings.Builder
	log.WriteString("panic: in a script of the user\n")
	slog.New(slog.NewTextHandler(&log, nil)).Error("request failed", panics.Details("oops"))
	kmstest.OK(t, os.WriteFile(c.Dir.SupervisorLog(), []byte(log.String()), 0o600))

	var warnings strings.Builder
	a := &app{out: io.Discard, err: &warnings, env: os.Getenv}
	kmstest.OK(t, a.finishRecording(t.Context(), c, file, finishFlags{}))
	if want := "the server recovered from a panic: oops"; !strings.Contains(warnings.String(), want) {
		t.Errorf("got the warnings %q, want %q", &warnings, want)
	}
	if strings.Contains(warnings.String(), "script") {
		t.Errorf("the output of a script counts as a crash:\n%s", &warnings)
	}
}

func TestFinishCountsACrashedSupervisor(t *testing.T) {
	c := &client.Client{Dir: layout.Dir(t.TempDir()), Layout: &layout.Cluster{}}
	kmstest.OK(t, os.WriteFile(c.Dir.SupervisorLog(), []byte("SIGABRT: abort\n"), 0o600))
	verdicts, _ := checkExits(c, time.Time{})
	if len(verdicts) != 1 || !strings.HasPrefix(verdicts[0].Violation, "the supervisor stopped by itself") {
		t.Errorf("got the verdicts %v, want the supervisor's crash", verdicts)
	}
}
