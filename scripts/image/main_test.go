package main

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
)

// TestArchive checks that the archive is reproducible and that every referenced blob is present
// with the right digest.
func TestArchive(t *testing.T) {
	dir := t.TempDir()
	writePlaceholders(t, dir, "LICENSE", "THIRD_PARTY_NOTICES")
	var written [][]byte
	for _, name := range []string{"first", "second"} {
		path := filepath.Join(dir, name)
		for _, arch := range []string{"amd64", "arm64"} {
			if err := os.WriteFile(filepath.Join(dir, arch), []byte("the program for "+arch), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if err := write(path, "meridian:1", []string{"amd64=" + filepath.Join(dir, "amd64"), "arm64=" + filepath.Join(dir, "arm64")}); err != nil {
			t.Fatal(err)
		}
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		written = append(written, b)
	}
	if !bytes.Equal(written[0], written[1]) {
		t.Error("the archive is not reproducible")
	}
	files := map[string][]byte{}
	for r := tar.NewReader(bytes.NewReader(written[0])); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if files[h.Name], err = io.ReadAll(r); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range files {
		if strings.HasPrefix(name, "blobs/") && name != blobPath(digest(text)) {
			t.Errorf("%s has the digest %s", name, digest(text))
		}
	}
	var list []legacyManifest
	if err := json.Unmarshal(files["manifest.json"], &list); err != nil || len(list) != 2 {
		t.Fatalf("manifest.json: %v\n%s", err, files["manifest.json"])
	}
	for _, image := range list {
		if files[image.Config] == nil || files[image.Layers[0]] == nil {
			t.Errorf("%v references missing files", image)
		}
	}
	var named int
	check := func(m manifest) {
		for _, d := range append(m.Manifests, m.Layers...) {
			if named++; len(files[blobPath(d.Digest)]) != d.Size || d.Size == 0 {
				t.Errorf("%s has %d bytes, not %d", d.Digest, len(files[blobPath(d.Digest)]), d.Size)
			}
		}
	}
	var index manifest
	if err := json.Unmarshal(files["index.json"], &index); err != nil {
		t.Fatal(err)
	}
	check(index)
	if name := index.Manifests[0].Annotations["io.containerd.image.name"]; name != qualified(name) || !strings.HasSuffix(name, "/library/meridian:1") {
		t.Errorf("Kubernetes would not find the image under the name %s", name)
	}
	var both manifest
	if err := json.Unmarshal(files[blobPath(index.Manifests[0].Digest)], &both); err != nil {
		t.Fatal(err)
	}
	if check(both); named != 3 {
		t.Errorf("%d manifests are referenced, want one list and two images", named)
	}
}

// clientEnv names the environment variable that makes this test binary act as a KMS client of the
// given address, for use inside a container.
const clientEnv = "MERIDIAN_IMAGE_CLIENT"

func TestMain(m *testing.M) {
	if address := os.Getenv(clientEnv); address != "" {
		if err := createAndDescribeKey(address); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// createAndDescribeKey calls CreateKey and DescribeKey at address with an ordinary AWS SDK client.
func createAndDescribeKey(address string) error {
	c := kms.New(kms.Options{
		Region: "us-east-1", BaseEndpoint: &address, Credentials: credentials.NewStaticCredentialsProvider("test", "test", ""),
	})
	created, err := c.CreateKey(context.Background(), &kms.CreateKeyInput{Description: aws.String("from a container")})
	if err == nil {
		_, err = c.DescribeKey(context.Background(), &kms.DescribeKeyInput{KeyId: created.KeyMetadata.KeyId})
	}
	return err
}

// TestContainer runs the image with podman as a non-root user, with a read-only file system and a
// persistent volume.
func TestContainer(t *testing.T) {
	if _, err := exec.LookPath("podman"); err != nil || os.Getuid() != 0 || os.Getenv("MERIDIAN_CONTAINER") == "" {
		t.Skip("needs root and podman: run `make container`")
	}
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "CGO_ENABLED", Value: "1"}) {
		t.Skip("the test binary must run in an image without libc: set CGO_ENABLED=0")
	}
	dir := t.TempDir()
	binary, image := filepath.Join(dir, "meridian"), filepath.Join(dir, "image.tar")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", binary, "github.com/meridian-kms/meridian/cmd/meridian")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	writePlaceholders(t, dir, "LICENSE", "THIRD_PARTY_NOTICES")
	const tag = "localhost/meridian:test"
	arch := strings.TrimSpace(output(t, "go", "env", "GOARCH"))
	if err := write(image, tag, []string{arch + "=" + binary}); err != nil {
		t.Fatal(err)
	}
	output(t, "podman", "load", "-i", image)
	const name, volume = "meridian-test", "meridian-test-data"
	remove := func() {
		_ = exec.Command("podman", "rm", "-f", name).Run() // fails if the container does not exist
		_ = exec.Command("podman", "volume", "rm", "-f", volume).Run()
	}
	remove()
	t.Cleanup(remove)
	// Higher limits may be denied when podman itself runs in a container.
	run := []string{"run", "--ulimit", "nofile=1024:1024", "--ulimit", "nproc=1024:1024"}
	if _, err := exec.LookPath("runc"); err == nil {
		run = append([]string{"run", "--runtime", "runc"}, run[1:]...)
	}
	output(t, "podman", append(run, "-d", "--name", name, "--read-only", "-e", "PERSISTENCE=1", "-v", volume+":/var/lib/localstack",
		"-p", "127.0.0.1::4566", tag)...)
	ready := func() string {
		t.Helper()
		ticker := time.NewTicker(50 * time.Millisecond)
		defer ticker.Stop()
		for range 600 {
			if port, err := exec.CommandContext(t.Context(), "podman", "port", name, "4566/tcp").Output(); err == nil {
				address := "http://" + strings.TrimSpace(string(port))
				if resp, err := http.Get(address + "/_localstack/health"); err == nil {
					resp.Body.Close()
					return address
				}
			}
			<-ticker.C
		}
		t.Fatalf("container did not become ready:\n%s", output(t, "podman", "logs", name))
		return ""
	}
	outside := ready()
	if err := createAndDescribeKey(outside); err != nil {
		t.Errorf("from the host: %v", err)
	}
	inside := "http://" + strings.TrimSpace(output(t, "podman", "inspect", "-f", "{{.NetworkSettings.IPAddress}}", name)) + ":4566"
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	output(t, "podman", append(run, "--rm", "-v", self+":/client:ro", "-e", clientEnv+"="+inside, "--entrypoint", "/client", tag)...)
	output(t, "podman", "healthcheck", "run", name)
	if user := strings.TrimSpace(output(t, "podman", "inspect", "-f", "{{.Config.User}}", name)); user != "65532:65532" {
		t.Errorf("container runs as user %s", user)
	}

	output(t, "podman", "kill", name)
	output(t, "podman", "start", name)
	outside = ready()
	c := kms.New(kms.Options{
		Region: "us-east-1", BaseEndpoint: &outside, Credentials: credentials.NewStaticCredentialsProvider("test", "test", ""),
	})
	keys, err := c.ListKeys(t.Context(), &kms.ListKeysInput{})
	if err != nil || len(keys.Keys) != 2 {
		t.Errorf("after a kill and a start: %+v, %v, want the two keys", keys, err)
	}
	logs, err := exec.CommandContext(t.Context(), "podman", "logs", name).CombinedOutput()
	if err != nil || strings.Count(string(logs), "\nReady.\n") != 2 {
		t.Errorf("want one Ready. line per start: %v\n%s", err, logs)
	}
	output(t, "podman", "stop", "-t", "20", name)
	if code := strings.TrimSpace(output(t, "podman", "inspect", "-f", "{{.State.ExitCode}}", name)); code != "0" {
		t.Errorf("exit code after podman stop is %s, want 0", code)
	}
}

// output runs a command and returns its standard output. It fails the test if the command fails.
func output(t *testing.T, binary string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), binary, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s%s", binary, strings.Join(args, " "), err, out, &stderr)
	}
	return string(out)
}
