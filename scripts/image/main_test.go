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

// TestArchive: the same programs give the same bytes, and every blob that is named is there with that digest.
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
		t.Error("the same programs give other bytes")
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
	var list []loadable
	if err := json.Unmarshal(files["manifest.json"], &list); err != nil || len(list) != 2 {
		t.Fatalf("manifest.json: %v\n%s", err, files["manifest.json"])
	}
	for _, image := range list {
		if files[image.Config] == nil || files[image.Layers[0]] == nil {
			t.Errorf("%v names files that are not there", image)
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
		t.Errorf("%d manifests are named, want one list of two", named)
	}
}

// client is the variable that has this test binary call KMS at an address from inside a container.
const client = "MERIDIAN_IMAGE_CLIENT"

func TestMain(m *testing.M) {
	if address := os.Getenv(client); address != "" {
		if err := call(address); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// call makes a key and lists it, as a client that knows nothing but the address.
func call(address string) error {
	c := kms.New(kms.Options{
		Region: "us-east-1", BaseEndpoint: &address, Credentials: credentials.NewStaticCredentialsProvider("test", "test", ""),
	})
	made, err := c.CreateKey(context.Background(), &kms.CreateKeyInput{Description: aws.String("from a container")})
	if err == nil {
		_, err = c.DescribeKey(context.Background(), &kms.DescribeKeyInput{KeyId: made.KeyMetadata.KeyId})
	}
	return err
}

// TestContainer runs the image: as another user than root, on a file system that it cannot write to, with a volume that outlives it.
func TestContainer(t *testing.T) {
	if _, err := exec.LookPath("podman"); err != nil || os.Getuid() != 0 || os.Getenv("MERIDIAN_CONTAINER") == "" {
		t.Skip("`make container` runs it, as root and with podman")
	}
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "CGO_ENABLED", Value: "1"}) {
		t.Skip("the image has no C library, and this test is its own client there: run it with CGO_ENABLED=0")
	}
	dir := t.TempDir()
	program, image := filepath.Join(dir, "meridian"), filepath.Join(dir, "image.tar")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", program, "github.com/meridian-kms/meridian/cmd/meridian")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	writePlaceholders(t, dir, "LICENSE", "THIRD_PARTY_NOTICES")
	const tag = "localhost/meridian:test"
	arch := strings.TrimSpace(output(t, "go", "env", "GOARCH"))
	if err := write(image, tag, []string{arch + "=" + program}); err != nil {
		t.Fatal(err)
	}
	output(t, "podman", "load", "-i", image)
	const name, volume = "meridian-test", "meridian-test-data"
	remove := func() {
		_ = exec.Command("podman", "rm", "-f", name).Run() // it may not be there
		_ = exec.Command("podman", "volume", "rm", "-f", volume).Run()
	}
	remove()
	t.Cleanup(remove)
	run := []string{"run", "--ulimit", "nofile=1024:1024", "--ulimit", "nproc=1024:1024"} // more may not be allowed in a container
	if _, err := exec.LookPath("runc"); err == nil {
		run = append([]string{"run", "--runtime", "runc"}, run[1:]...)
	}
	output(t, "podman", append(run, "-d", "--name", name, "--read-only", "-e", "PERSISTENCE=1", "-v", volume+":/var/lib/localstack",
		"-p", "127.0.0.1::4566", tag)...)
	ready := func() string {
		t.Helper()
		look := time.NewTicker(50 * time.Millisecond)
		defer look.Stop()
		for range 600 {
			if port, err := exec.CommandContext(t.Context(), "podman", "port", name, "4566/tcp").Output(); err == nil {
				address := "http://" + strings.TrimSpace(string(port))
				if resp, err := http.Get(address + "/_localstack/health"); err == nil {
					resp.Body.Close()
					return address
				}
			}
			<-look.C
		}
		t.Fatalf("it does not become ready:\n%s", output(t, "podman", "logs", name))
		return ""
	}
	outside := ready()
	if err := call(outside); err != nil {
		t.Errorf("from the host: %v", err)
	}
	inside := "http://" + strings.TrimSpace(output(t, "podman", "inspect", "-f", "{{.NetworkSettings.IPAddress}}", name)) + ":4566"
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	output(t, "podman", append(run, "--rm", "-v", self+":/client:ro", "-e", client+"="+inside, "--entrypoint", "/client", tag)...)
	output(t, "podman", "healthcheck", "run", name)
	if user := strings.TrimSpace(output(t, "podman", "inspect", "-f", "{{.Config.User}}", name)); user != "65532:65532" {
		t.Errorf("it runs as %s", user)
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
		t.Errorf("it does not say for each start that it is ready: %v\n%s", err, logs)
	}
	output(t, "podman", "stop", "-t", "20", name)
	if code := strings.TrimSpace(output(t, "podman", "inspect", "-f", "{{.State.ExitCode}}", name)); code != "0" {
		t.Errorf("told to end, it ends with code %s", code)
	}
}

// output runs a program that must succeed.
func output(t *testing.T, program string, args ...string) string {
	t.Helper()
	var said bytes.Buffer
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s%s", program, strings.Join(args, " "), err, out, &said)
	}
	return string(out)
}
