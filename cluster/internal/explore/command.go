package explore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/cluster/view"
)

const (
	// killGrace is the time between SIGTERM and SIGKILL.
	killGrace = time.Second
	// maxOutput is how many bytes are kept from the end of a command's output.
	maxOutput = 4096
)

// environment returns the variables for a command that must reach no AWS endpoint but url. dir is
// the run's scratch directory.
func environment(inherited []string, url, region, dir string) []string {
	env := slices.DeleteFunc(slices.Clone(inherited), func(v string) bool {
		name, _, _ := strings.Cut(strings.ToUpper(v), "=")
		if name == "AWS_MAX_ATTEMPTS" || name == "AWS_RETRY_MODE" { // part of the behavior under test
			return false
		}
		return strings.HasPrefix(name, "AWS_") || strings.HasPrefix(name, "AMAZON_") ||
			slices.Contains([]string{"HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY", "MERIDIAN_ACCESS_CODE"}, name)
	})
	for _, v := range view.Env(url, region, "") {
		env = append(env, v[0]+"="+v[1])
	}
	const loopback = "127.0.0.1,localhost,::1"
	return append(
		env, // os/exec uses the last value of a repeated name
		"AWS_ENDPOINT_URL="+url,
		"AWS_CONFIG_FILE="+os.DevNull,
		"AWS_SHARED_CREDENTIALS_FILE="+os.DevNull,
		"AWS_CREDENTIAL_PROFILES_FILE="+os.DevNull, // the SDK for Java 1.x
		"BOTO_CONFIG="+os.DevNull,
		"AWS_EC2_METADATA_DISABLED=true",
		// The server opens no tunnels, which stops most clients that ignore the endpoint.
		"HTTPS_PROXY="+url, "https_proxy="+url, "NO_PROXY="+loopback, "no_proxy="+loopback,
		"MERIDIAN_ENDPOINT="+url,
		// A new value gives each test an empty account, and keeps `go test` from using cached results.
		"MERIDIAN_ACCOUNT_SEED="+rand.Text(),
		"MERIDIAN_EXPLORE_DIR="+dir,
		"MERIDIAN_EXPLORE_URL="+url+explorePath,
	)
}

// An Exit describes how one execution of a command ended.
type Exit struct {
	Code     int     `json:"exitCode"` // -1 if a signal ended the command
	TimedOut bool    `json:"timedOut,omitempty"`
	Seconds  float64 `json:"seconds"`
	Output   string  `json:"output"` // the end of stdout and stderr
}

func (e Exit) ok() bool { return e.Code == 0 && !e.TimedOut }

// String returns a predicate such as "exited with code 1".
func (e Exit) String() string {
	switch {
	case e.TimedOut:
		return fmt.Sprintf("was still running after %.1f s", e.Seconds)
	case e.Code < 0:
		return "was killed by a signal"
	}
	return fmt.Sprintf("exited with code %d", e.Code)
}

// execute runs a command in its own process group, and kills that group before it returns. The
// error is not nil only if the command cannot start or ctx is canceled.
func execute(ctx context.Context, argv, env []string, timeout time.Duration) (Exit, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return Exit{}, err
	}
	defer r.Close()
	limit, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cmd := exec.CommandContext(limit, argv[0], argv[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = env, w, w
	// A new session has no terminal, so a prompt fails instead of stopping the command.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = killGrace
	start := time.Now()
	if err := errors.Join(cmd.Start(), w.Close()); err != nil {
		return Exit{}, err
	}
	var output tail
	copied := make(chan struct{})
	go func() {
		defer close(copied)
		_, _ = io.Copy(&output, r) // ends at the read deadline if a process has left the group
	}()
	_ = cmd.Wait() // ProcessState has the outcome
	exit := Exit{Code: cmd.ProcessState.ExitCode(), TimedOut: limit.Err() != nil, Seconds: time.Since(start).Round(time.Millisecond).Seconds()}
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // fails if the group is already empty
	_ = r.SetReadDeadline(time.Now().Add(killGrace))
	<-copied
	exit.Output = strings.ToValidUTF8(string(output), "\uFFFD")
	return exit, ctx.Err()
}

// tail is a writer that keeps the last maxOutput bytes.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	*t = append(*t, p...)
	*t = slices.Delete(*t, 0, max(0, len(*t)-maxOutput))
	return len(p), nil
}
