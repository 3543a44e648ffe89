package main

import (
	"bufio"
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// Environment variables that container.sh sets to the names of the images.
const (
	minimalImage = "MERIDIAN_IMAGE"
	fullImage    = "MERIDIAN_FULL_IMAGE"
)

// startTimeout limits the wait for a container that hangs.
const startTimeout = 5 * time.Minute

// container is a container under Podman, with ports 4566 and 8080 published.
type container struct {
	t  *testing.T
	id string
}

// imageName returns the image that the variable names, or skips the test.
func imageName(t *testing.T, variable string) string {
	t.Helper()
	sizetest.OnRequest(t, "container")
	return os.Getenv(variable)
}

// start runs an image in the background, with flags for `podman run`.
func start(t *testing.T, image string, flags ...string) container {
	t.Helper()
	args := append([]string{"run", "--detach", "--pull=never", "-p", "127.0.0.1::4566", "-p", "127.0.0.1::8080"}, flags...)
	c := container{t, podman(t, append(args, imageName(t, image))...)}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("container log:\n%s", c.logs())
		}
		if out, err := exec.Command("podman", "rm", "--force", "--volumes", "--time", "0", c.id).CombinedOutput(); err != nil {
			t.Errorf("remove the container: %v: %s", err, out)
		}
	})
	return c
}

// podman returns the standard output of a Podman command that must succeed.
func podman(t *testing.T, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "podman", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("podman %s: %v\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// mount returns the flag that mounts a new directory, owned by root, with the given executable files.
func mount(t *testing.T, target string, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return "--volume=" + dir + ":" + target
}

// awaitLine waits until the container's latest start has printed the line.
func (c container) awaitLine(line string) container {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), startTimeout)
	defer cancel()
	// StartedAt would be too late: Podman sets it when the container already runs and may have printed
	// the line. FinishedAt is the end of the previous run, or the zero time.
	since := c.inspect(`.State.FinishedAt.Format "2006-01-02T15:04:05.999999999Z07:00"`)
	cmd := exec.CommandContext(ctx, "podman", "logs", "--follow", "--since", since, c.id)
	out, err := cmd.StdoutPipe()
	if err != nil {
		c.t.Fatal(err)
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	defer func() {
		cancel()
		_ = cmd.Wait() // reports the cancellation
	}()
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if lines.Text() == line {
			return c
		}
	}
	c.t.Fatalf("the container did not print %q", line)
	return c
}

func (c container) ready() container {
	c.t.Helper()
	return c.awaitLine("Ready.")
}

func (c container) logs() string {
	out, _ := exec.Command("podman", "logs", c.id).CombinedOutput() // the output explains a failure
	return string(out)
}

func (c container) inspect(field string) string {
	c.t.Helper()
	return podman(c.t, "inspect", "--format", "{{"+field+"}}", c.id)
}

func (c container) exec(command ...string) string {
	c.t.Helper()
	return podman(c.t, append([]string{"exec", c.id}, command...)...)
}

// url returns the host's address of a port of the container.
func (c container) url(port string) string {
	c.t.Helper()
	return "http://" + podman(c.t, "port", c.id, port+"/tcp")
}

func (c container) kms(port, region string) *kms.Client {
	c.t.Helper()
	return kmsClient(c.url(port), region)
}

func kmsClient(endpoint, region string) *kms.Client {
	return kms.New(kms.Options{
		Region:       region,
		BaseEndpoint: &endpoint,
		Credentials:  credentials.NewStaticCredentialsProvider("test", "test", ""),
	})
}

// keyARN returns the ARN of a key that must exist.
func (c container) keyARN(port, region, key string) string {
	c.t.Helper()
	out, err := c.kms(port, region).DescribeKey(c.t.Context(), &kms.DescribeKeyInput{KeyId: &key})
	if err != nil {
		c.t.Fatal(err)
	}
	return *out.KeyMetadata.Arn
}

func wantText(t *testing.T, text, part string) {
	t.Helper()
	if !strings.Contains(text, part) {
		t.Errorf("want %q in:\n%s", part, text)
	}
}
