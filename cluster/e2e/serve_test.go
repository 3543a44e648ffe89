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

	"github.com/meridian-kms/meridian/cluster/clustertest"
	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/region/layout"
)

// served is a cluster that runs in one process.
type served struct {
	cluster
	process *exec.Cmd
}

// serve starts `meridian serve`, which has three Regions, and returns when it says that it is ready.
func serve(t *testing.T, args ...string) *served {
	t.Helper()
	port := clustertest.FreePort(t, len(regions()), 1)
	return serveAt(t, port, args...)
}

func serveAt(t *testing.T, port int, args ...string) *served {
	t.Helper()
	s := &served{cluster{t: t, port: port}, exec.Command(program, append([]string{"serve", "--listen", address(port)}, args...)...)}
	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	ok(t, err)
	defer out.Close()
	s.process.Stdout = out
	s.env = []string{"AWS_ENDPOINT_URL_KMS=http://" + s.door()} // as `env` sets it: commands need no more
	s.process.Env = cleanEnv()
	said, err := s.process.StderrPipe()
	ok(t, err)
	ok(t, s.process.Start())
	t.Cleanup(func() { _ = s.process.Process.Kill() }) // it may have ended
	var all strings.Builder
	for lines := bufio.NewScanner(said); lines.Scan(); {
		if lines.Text() == "Ready." {
			go func() { _, _ = bufio.NewReader(said).WriteTo(&all) }() // until it ends
			return s
		}
		if strings.Contains(lines.Text(), "level=INFO") && !slices.Contains(args, "--data") {
			t.Errorf("serve talks of itself: %s", lines.Text())
		}
		fmt.Fprintln(&all, lines.Text())
	}
	t.Fatalf("serve ended, and said:\n%s", &all)
	return nil
}

// printed is what it has written to its standard output.
func (s *served) printed() string {
	text, err := os.ReadFile(s.process.Stdout.(*os.File).Name())
	ok(s.t, err)
	return string(text)
}

// reset empties the cluster, and fails the test if that is not answered with a status.
func (s *served) reset(t *testing.T, parameters string, status int) {
	t.Helper()
	answer, err := http.Post("http://"+s.door()+"/_meridian/reset"+parameters, "", nil)
	ok(t, err)
	answer.Body.Close()
	if answer.StatusCode != status {
		t.Fatalf("reset%s answers %s, want %d", parameters, answer.Status, status)
	}
}

// TestServe: one process serves every Region, and the Regions are as far from each other as those of a cluster of processes.
func TestServe(t *testing.T) {
	t.Parallel()
	s := serve(t)
	key := s.client(east).Make(true)
	s.client(east).Replicate(key, s.client(west))
	blob := s.client(east).Seal(key, "hello")
	s.clientAt(west, s.door(), 1).Opens(blob, "hello")

	// Commands find it where clients are led to. Links break as they do between processes.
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

	// A Region can be lost, although its node has no process of its own. The others go on, and it comes back with what it had.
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

	// Between two tests everything is forgotten.
	s.reset(t, "", http.StatusNoContent)
	if keys := s.client(east).Keys(); len(keys) > 0 {
		t.Errorf("after a reset there are keys: %v", keys)
	}

	door, err := frontdoor.AskAt(t.Context(), "http://"+s.door())
	ok(t, err)
	ok(t, s.process.Process.Signal(syscall.SIGTERM))
	if err := s.process.Wait(); err != nil {
		t.Errorf("told to end, it ends with %v", err)
	}
	if _, err := os.Stat(door.Folder); door.Folder == "" || !os.IsNotExist(err) {
		t.Errorf("the folder %q of a cluster in memory: %v, want it gone", door.Folder, err)
	}
}

// TestServeTheSameAgain: with fixed ids and a fixed clock, the same calls get the same answers after a reset, whatever happened in other
// accounts meanwhile.
func TestServeTheSameAgain(t *testing.T) {
	t.Parallel()
	s := serve(t, "--fixed-clock", "2026-01-31", "--fixed-ids", "orders")
	as := func(account string) func(*kms.Options) {
		return func(o *kms.Options) { o.Credentials = credentials.NewStaticCredentialsProvider(account, "test", "") }
	}
	record := func() string {
		made, err := s.client(east).CreateKey(t.Context(), &kms.CreateKeyInput{}, as("111122223333"))
		ok(t, err)
		key := made.KeyMetadata
		grant, err := s.client(east).CreateGrant(t.Context(), &kms.CreateGrantInput{
			KeyId: key.KeyId, GranteePrincipal: aws.String("arn:aws:iam::111122223333:root"), Operations: []types.GrantOperation{types.GrantOperationEncrypt},
		}, as("111122223333"))
		ok(t, err)
		return fmt.Sprint(key.CreationDate, *key.Arn, *key.CurrentKeyMaterialId, *grant.GrantId)
	}
	first := record()
	if !strings.HasPrefix(first, "2026-01-31 00:00:00 ") {
		t.Errorf("the clock does not stand where it should: %s", first)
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
	s.reset(t, "?clock=2026-01-31", http.StatusBadRequest)
	s.reset(t, "?fixed-clock=2027-01-31&fixed-ids=", http.StatusNoContent)
	if other := record(); !strings.HasPrefix(other, "2027-01-31 00:00:00 ") || other[len("2027"):] == first[len("2026"):] {
		t.Errorf("with another clock and random ids: %s", other)
	}
}

// TestServeFolder: what is in a folder outlives the process, and nodes with processes of their own go on with it.
func TestServeFolder(t *testing.T) {
	t.Parallel()
	port := clustertest.FreePort(t, len(regions()), 1)
	data := filepath.Join(t.TempDir(), "cluster")
	s := serveAt(t, port, "--data", data)
	key := s.client(east).Make(true)
	blob := s.client(east).Seal(key, "hello")
	ok(t, s.process.Process.Kill())
	_ = s.process.Wait() // killed, it says

	s = serveAt(t, port, "--data", data)
	s.client(east).Opens(blob, "hello")
	s.data = data
	s.do(t, "down")
	if err := s.process.Wait(); err != nil {
		t.Errorf("down ends it with %v", err)
	}

	s.do(t, "up", "--detach")
	t.Cleanup(func() { ok(t, s.purge()) })
	s.client(east).Opens(blob, "hello")
}

// TestServeWithAWSCLI: the AWS CLI needs nothing but what serve prints.
func TestServeWithAWSCLI(t *testing.T) {
	amongDrills(t)
	t.Parallel()
	if _, err := exec.LookPath("aws"); err != nil {
		t.Skip("the AWS CLI is not installed")
	}
	s := serve(t)
	walk := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", s.do(t, "env")+`
id=$(aws kms create-key --multi-region --query KeyMetadata.KeyId --output text)
aws kms replicate-key --key-id $id --replica-region eu-west-1 --query ReplicaKeyMetadata.KeyState --output text
until [ "$(aws kms describe-key --region eu-west-1 --key-id $id --query KeyMetadata.KeyState --output text)" = Enabled ]; do sleep 0.1; done
aws kms encrypt --key-id $id --plaintext fileb://<(printf hello) --query CiphertextBlob --output text | base64 -d >"$SEALED"
aws kms decrypt --region eu-west-1 --ciphertext-blob "fileb://$SEALED" --query Plaintext --output text | base64 -d`)
	walk.Env = append(cleanEnv(), "AWS_CONFIG_FILE=/dev/null", "AWS_SHARED_CREDENTIALS_FILE=/dev/null", "SEALED="+filepath.Join(t.TempDir(), "sealed"))
	if out, err := walk.CombinedOutput(); err != nil || string(out) != "Creating\nhello" {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestDropIn: a user of another emulator keeps the access key, and the tags that choose a key's id and material.
func TestDropIn(t *testing.T) {
	t.Parallel()
	s := serve(t, "--drop-in")
	if advice := "meridian env --endpoint http://" + s.door(); !strings.Contains(s.printed(), advice) {
		t.Errorf("a container must advise %s, for its folder is not on the host:\n%s", advice, s.printed())
	}
	stranger := func(o *kms.Options) {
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
	made, err := s.client(east).CreateKey(t.Context(), chosen, stranger)
	ok(t, err)
	if id := *made.KeyMetadata.KeyId; id != seededMAC {
		t.Errorf("the key's id is %s, want %s", id, seededMAC)
	}
	_, err = s.client(east).CreateKey(t.Context(), chosen, stranger)
	kmstest.Refused(t, err, "AlreadyExistsException")
	mac, err := s.client(east).GenerateMac(t.Context(), &kms.GenerateMacInput{
		KeyId: made.KeyMetadata.KeyId, MacAlgorithm: types.MacAlgorithmSpecHmacSha256, Message: message,
	}, stranger)
	ok(t, err)
	want := hmac.New(sha256.New, material)
	want.Write(message)
	if !hmac.Equal(mac.Mac, want.Sum(nil)) {
		t.Error("the key has other material")
	}
	tags, err := s.client(east).ListResourceTags(t.Context(), &kms.ListResourceTagsInput{KeyId: made.KeyMetadata.KeyId})
	ok(t, err)
	if len(tags.Tags) != 1 || *tags.Tags[0].TagKey != "team" {
		t.Errorf("the key has the tags %+v, want team alone", tags.Tags)
	}
	for _, command := range [][]string{{"audit", "-o", "json"}, {"events", "-o", "json"}} {
		if out := s.do(t, command...); !strings.Contains(out, seededMAC) || strings.Contains(out, "_custom_key_material_") {
			t.Errorf("%v:\n%s", command, out)
		}
	}
	resp, err := http.Get("http://" + s.door() + "/_localstack/health")
	ok(t, err)
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("health answers %s", resp.Status)
	}
}

// TestServeIsStrict: without --drop-in, strangers stay out and tags are tags.
func TestServeIsStrict(t *testing.T) {
	t.Parallel()
	s := serve(t)
	_, err := s.client(east).As("AKIAIOSFODNN7EXAMPLE", "whatever").ListKeys(t.Context(), &kms.ListKeysInput{})
	kmstest.Refused(t, err, "UnrecognizedClientException")
	made, err := s.client(east).CreateKey(t.Context(), &kms.CreateKeyInput{
		Tags: []types.Tag{{TagKey: aws.String("_custom_id_"), TagValue: aws.String(seededMAC)}},
	})
	ok(t, err)
	if *made.KeyMetadata.KeyId == seededMAC {
		t.Error("a tag chose the key's id")
	}
}

// TestAttackPublicSecretOfAnotherMachine: where other machines can call, everybody's secret opens nothing unless it is asked for.
func TestAttackPublicSecretOfAnotherMachine(t *testing.T) {
	t.Parallel()
	out, err := exec.CommandContext(t.Context(), program, "serve", "--listen", "0.0.0.0:0").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "--public-credentials") {
		t.Errorf("serve ends with %v and says %s", err, out)
	}
}
