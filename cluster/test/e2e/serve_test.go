package e2e

import (
	"bufio"
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/clustertest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
)

// server is a single-process cluster started by `meridian serve`.
type server struct {
	cluster
	process *exec.Cmd
}

// serve starts `meridian serve` with three Regions and waits for its "Ready." line.
func serve(t *testing.T, args ...string) *server {
	t.Helper()
	port := clustertest.FreePort(t, len(regions()), 1)
	return serveAt(t, port, args...)
}

func serveAt(t *testing.T, port int, args ...string) *server {
	t.Helper()
	s := &server{cluster{t: t, port: port}, exec.Command(program, append([]string{"serve", "--listen", address(port)}, args...)...)}
	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	ok(t, err)
	defer out.Close()
	s.process.Stdout = out
	// As set by `meridian env`. Commands locate the cluster through it.
	s.env = []string{"AWS_ENDPOINT_URL_KMS=http://" + s.gatewayAddr()}
	s.process.Env = cleanEnv()
	output, err := s.process.StderrPipe()
	ok(t, err)
	ok(t, s.process.Start())
	t.Cleanup(func() { _ = s.process.Process.Kill() }) // the process may already have exited
	var all strings.Builder
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if lines.Text() == "Ready." {
			go func() { _, _ = bufio.NewReader(output).WriteTo(&all) }() // drain stderr until the process exits
			return s
		}
		if strings.Contains(lines.Text(), "level=INFO") && !slices.Contains(args, "--data") {
			t.Errorf("serve logged at INFO level by default: %s", lines.Text())
		}
		fmt.Fprintln(&all, lines.Text())
	}
	t.Fatalf("serve exited before it was ready:\n%s", &all)
	return nil
}

// stdout returns the server's standard output so far.
func (s *server) stdout() string {
	text, err := os.ReadFile(s.process.Stdout.(*os.File).Name())
	ok(s.t, err)
	return string(text)
}

// reset posts to the reset endpoint and fails the test unless the response has the given HTTP
// status.
func (s *server) reset(t *testing.T, parameters string, status int) {
	t.Helper()
	resp, err := http.Post("http://"+s.gatewayAddr()+"/_meridian/reset"+parameters, "", nil)
	ok(t, err)
	resp.Body.Close()
	if resp.StatusCode != status {
		t.Fatalf("reset%s returned %s, want %d", parameters, resp.Status, status)
	}
}

// TestServe checks that a single-process cluster supports replication, partitions, Region loss and
// reset, and that it removes its temporary directory on exit.
func TestServe(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := serve(t)
	key := s.client(east).Make(true)
	s.client(east).Replicate(key, s.client(west))
	blob := s.client(east).Seal(key, "hello")
	s.clientAt(west, s.gatewayAddr(), 1).Opens(blob, "hello")

	// CLI commands find the server through AWS_ENDPOINT_URL_KMS. Partitions work as they do between
	// separate processes.
	s.do(t, "partition", east, south)
	_, err := s.client(east).ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: &key, ReplicaRegion: aws.String(south)})
	ok(t, err)
	kmstest.Eventually(t, "lag shows the cut", func() error {
		lag, err := s.run("lag", "-o", "json")
		if err == nil && !strings.Contains(lag, `"linkUp": false`) {
			err = errors.New("every link is up")
		}
		return err
	})
	s.do(t, "heal")
	s.client(south).Await(key, types.KeyStateEnabled)

	// A Region can be killed even though it shares the process. The other Regions keep serving, and
	// the killed one restarts with its data.
	s.do(t, "kill", east)
	if n := s.nodeOf(t, layout.NodeName(east, 1)); n.State != view.Stopped {
		t.Errorf("a node that was killed is %s", n.State)
	}
	s.client(south).Opens(blob, "hello")
	if _, err := s.run("pause", south); err == nil || !strings.Contains(err.Error(), "meridian up") {
		t.Errorf("pause: %v", err)
	}
	s.do(t, "start", east)
	s.client(east).Opens(blob, "hello")

	// The reset endpoint deletes all keys.
	s.reset(t, "", http.StatusNoContent)
	if keys := s.client(east).Keys(); len(keys) > 0 {
		t.Errorf("after a reset there are keys: %v", keys)
	}

	overview, err := gateway.FetchOverviewAt(t.Context(), "http://"+s.gatewayAddr())
	ok(t, err)
	ok(t, s.process.Process.Signal(syscall.SIGTERM))
	if err := s.process.Wait(); err != nil {
		t.Errorf("exit status after SIGTERM: %v", err)
	}
	if _, err := os.Stat(overview.Dir); overview.Dir == "" || !os.IsNotExist(err) {
		t.Errorf("temporary directory %q was not removed: %v", overview.Dir, err)
	}
}

// With fixed IDs and a fixed clock, the same requests must get the same responses after a reset,
// regardless of activity in other accounts.
func TestServeIsDeterministic(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := serve(t, "--fixed-clock", "2026-01-31", "--fixed-ids", "orders")
	as := func(account string) func(*kms.Options) {
		return func(o *kms.Options) { o.Credentials = credentials.NewStaticCredentialsProvider(account, "test", "") }
	}
	record := func() string {
		created, err := s.client(east).CreateKey(t.Context(), &kms.CreateKeyInput{}, as("111122223333"))
		ok(t, err)
		key := created.KeyMetadata
		grant, err := s.client(east).CreateGrant(t.Context(), &kms.CreateGrantInput{
			KeyId: key.KeyId, GranteePrincipal: aws.String("arn:aws:iam::111122223333:root"), Operations: []types.GrantOperation{types.GrantOperationEncrypt},
		}, as("111122223333"))
		ok(t, err)
		return fmt.Sprint(key.CreationDate, *key.Arn, *key.CurrentKeyMaterialId, *grant.GrantId)
	}
	first := record()
	if !strings.HasPrefix(first, "2026-01-31 00:00:00 ") {
		t.Errorf("creation date does not match the fixed clock: %s", first)
	}
	s.do(t, "clock", "advance", "1h")
	if moved := record(); !strings.HasPrefix(moved, "2026-01-31 01:00:00 ") {
		t.Errorf("an hour later: %s", moved)
	}
	s.reset(t, "", http.StatusNoContent)
	_, err := s.client(east).CreateKey(t.Context(), &kms.CreateKeyInput{}, as("444455556666"))
	ok(t, err)
	if again := record(); again != first {
		t.Errorf("after a reset\n%s, want\n%s", again, first)
	}
	restart := strings.NewReader(`{"nodes": ["` + east + `"]}`)
	resp, err := http.Post("http://"+s.gatewayAddr()+"/_meridian/v1/nodes/restart", "application/json", restart)
	ok(t, err)
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("restart: %s", resp.Status)
	}
	_, err = s.client(east).Trying(1).CreateKey(t.Context(), &kms.CreateKeyInput{}, as("111122223333"))
	ok(t, err) // the sequence of IDs continues, so the ID is not in use
	s.reset(t, "?clock=2026-01-31", http.StatusBadRequest)
	s.reset(t, "?fixed-clock=2027-01-31&fixed-ids=", http.StatusNoContent)
	if other := record(); !strings.HasPrefix(other, "2027-01-31 00:00:00 ") || other[len("2027"):] == first[len("2026"):] {
		t.Errorf("with another clock and random ids: %s", other)
	}
}

// Data written by `meridian serve --data` must survive a kill and must open with `meridian up`.
func TestServePersistsData(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	port := clustertest.FreePort(t, len(regions()), 1)
	data := filepath.Join(t.TempDir(), "cluster")
	s := serveAt(t, port, "--data", data)
	key := s.client(east).Make(true)
	blob := s.client(east).Seal(key, "hello")
	ok(t, s.process.Process.Kill())
	_ = s.process.Wait() // returns an error because the process was killed

	s = serveAt(t, port, "--data", data)
	s.client(east).Opens(blob, "hello")
	s.data = data
	s.do(t, "down")
	if err := s.process.Wait(); err != nil {
		t.Errorf("exit status after meridian down: %v", err)
	}

	s.do(t, "up", "--detach")
	t.Cleanup(func() { ok(t, s.purge()) })
	s.client(east).Opens(blob, "hello")
}

// The AWS CLI must work against `meridian serve` with only the variables from `meridian env`.
func TestServeWithAWSCLI(t *testing.T) {
	skipIfShort(t)
	sizetest.OnRequest(t, "drills")
	t.Parallel()
	sizetest.Needs(t, "aws")
	s := serve(t)
	script := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", s.do(t, "env")+`
id=$(aws kms create-key --multi-region --query KeyMetadata.KeyId --output text)
aws kms replicate-key --key-id $id --replica-region eu-west-1 --query ReplicaKeyMetadata.KeyState --output text
# The replica's Region returns NotFoundException until it has received the key record.
state() { aws kms describe-key --region eu-west-1 --key-id $id --query KeyMetadata.KeyState --output text; }
until [ "$(state 2>/dev/null)" = Enabled ]; do sleep 0.1; done
aws kms encrypt --key-id $id --plaintext fileb://<(printf hello) --query CiphertextBlob --output text | base64 -d >"$SEALED"
aws kms decrypt --region eu-west-1 --ciphertext-blob "fileb://$SEALED" --query Plaintext --output text | base64 -d`)
	script.Env = append(cleanEnv(), "AWS_CONFIG_FILE=/dev/null", "AWS_SHARED_CREDENTIALS_FILE=/dev/null", "SEALED="+filepath.Join(t.TempDir(), "sealed"))
	if out, err := script.CombinedOutput(); err != nil || string(out) != "Creating\nhello" {
		t.Errorf("the script printed %q and ended with %v, want %q", out, err, "Creating\nhello")
	}
}

// With --drop-in, any access key must work, as must LocalStack's tags for choosing a key's ID and
// material.
func TestDropIn(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := serve(t, "--drop-in")
	if advice := "meridian env --endpoint http://" + s.gatewayAddr(); !strings.Contains(s.stdout(), advice) {
		t.Errorf("a container must advise %s, for its folder is not on the host:\n%s", advice, s.stdout())
	}
	unknownKey := func(o *kms.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider("AKIAIOSFODNN7EXAMPLE", "whatever", "a token")
	}
	material, message := bytes.Repeat([]byte{7}, 32), []byte("hello")
	chosen := &kms.CreateKeyInput{
		KeySpec: types.KeySpecHmac256, KeyUsage: types.KeyUsageTypeGenerateVerifyMac,
		Tags: []types.Tag{
			{TagKey: aws.String("_custom_id_"), TagValue: aws.String(seededMAC)},
			{TagKey: aws.String("_custom_key_material_"), TagValue: aws.String(base64.StdEncoding.EncodeToString(material))},
			{TagKey: aws.String("team"), TagValue: aws.String("billing")},
		},
	}
	created, err := s.client(east).CreateKey(t.Context(), chosen, unknownKey)
	ok(t, err)
	if id := *created.KeyMetadata.KeyId; id != seededMAC {
		t.Errorf("the key's id is %s, want %s", id, seededMAC)
	}
	_, err = s.client(east).CreateKey(t.Context(), chosen, unknownKey)
	kmstest.Refused(t, err, "AlreadyExistsException")
	mac, err := s.client(east).GenerateMac(t.Context(), &kms.GenerateMacInput{
		KeyId: created.KeyMetadata.KeyId, MacAlgorithm: types.MacAlgorithmSpecHmacSha256, Message: message,
	}, unknownKey)
	ok(t, err)
	want := hmac.New(sha256.New, material)
	want.Write(message)
	if !hmac.Equal(mac.Mac, want.Sum(nil)) {
		t.Error("the key has other material")
	}
	tags, err := s.client(east).ListResourceTags(t.Context(), &kms.ListResourceTagsInput{KeyId: created.KeyMetadata.KeyId})
	ok(t, err)
	if len(tags.Tags) != 1 || *tags.Tags[0].TagKey != "team" {
		t.Errorf("the key has the tags %+v, want team alone", tags.Tags)
	}
	for _, command := range [][]string{{"audit", "-o", "json"}, {"events", "-o", "json"}} {
		out := s.do(t, command...)
		if !strings.Contains(out, seededMAC) {
			t.Errorf("%v does not mention the key %s:\n%s", command, seededMAC, out)
		}
		if strings.Contains(out, "_custom_key_material_") {
			t.Errorf("%v shows the tag that holds key material:\n%s", command, out)
		}
	}
	resp, err := http.Get("http://" + s.gatewayAddr() + "/_localstack/health")
	ok(t, err)
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("health endpoint returned %s", resp.Status)
	}
}

// Without --drop-in, unknown access keys must be rejected and LocalStack's special tags must have
// no effect.
func TestServeIsStrict(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := serve(t)
	_, err := s.client(east).As("AKIAIOSFODNN7EXAMPLE", "whatever").ListKeys(t.Context(), &kms.ListKeysInput{})
	kmstest.Refused(t, err, "UnrecognizedClientException")
	created, err := s.client(east).CreateKey(t.Context(), &kms.CreateKeyInput{
		Tags: []types.Tag{{TagKey: aws.String("_custom_id_"), TagValue: aws.String(seededMAC)}},
	})
	ok(t, err)
	if *created.KeyMetadata.KeyId == seededMAC {
		t.Error("a tag chose the key's id")
	}
}

// `meridian serve` must not accept the well-known test credentials on a non-loopback address
// without --public-credentials.
func TestAttackPublicTestCredentials(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	out, err := exec.CommandContext(t.Context(), program, "serve", "--listen", "0.0.0.0:0").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "--public-credentials") {
		t.Errorf("serve exited with %v and output %s", err, out)
	}
}
