package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"go.yaml.in/yaml/v3"
)

// clientEnv names the environment variable that makes this test binary act as a KMS client of the
// given address, for use inside a container.
const clientEnv = "MERIDIAN_IMAGE_CLIENT"

const readyDir = "/etc/localstack/init/ready.d"

func TestMain(m *testing.M) {
	if address := os.Getenv(clientEnv); address != "" {
		if _, err := kmsClient(address, "us-east-1").CreateKey(context.Background(), &kms.CreateKeyInput{}); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// Keys from the host and from another container must survive a kill, with a read-only file system.
func TestContainerKeepsKeys(t *testing.T) {
	for _, tc := range []struct{ name, image, user, flags string }{
		{"minimal", minimalImage, "65532:65532", "--volume=/var/lib/localstack"},
		{"full, arbitrary user", fullImage, "12345:12345", "--volume=/var/lib/localstack --user=12345:12345 --cap-drop=ALL"},
		{"minimal, floci's volume", minimalImage, "65532:65532", "--volume=/app/data"},
		{"full, floci's volume", fullImage, "12345:12345", "--volume=/app/data --user=12345:12345"},
		{"full, root-owned mount", fullImage, "", mount(t, "/var/lib/localstack", nil)},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := start(t, tc.image, append(strings.Fields(tc.flags), "--read-only", "-e", "PERSISTENCE=1")...).ready()
			if user := c.inspect(".Config.User"); user != tc.user {
				t.Errorf("the container runs as user %q", user)
			}
			if _, err := c.kms("4566", "us-east-1").CreateKey(t.Context(), &kms.CreateKeyInput{}); err != nil {
				t.Fatal(err)
			}
			self, err := os.Executable()
			if err != nil {
				t.Fatal(err)
			}
			address := "http://" + c.inspect(".NetworkSettings.IPAddress") + ":4566"
			podman(t, "run", "--rm", "-v", self+":/client:ro", "-e", clientEnv+"="+address, "--entrypoint", "/client",
				imageName(t, minimalImage))
			podman(t, "healthcheck", "run", c.id)

			podman(t, "kill", c.id)
			podman(t, "wait", c.id)
			podman(t, "start", c.id)
			keys, err := c.ready().kms("4566", "us-east-1").ListKeys(t.Context(), &kms.ListKeysInput{})
			if err != nil || len(keys.Keys) != 2 {
				t.Errorf("after a kill and a start: %+v, %v, want the two keys", keys, err)
			}
			podman(t, "stop", "--time", "60", c.id)
			if code := c.inspect(".State.ExitCode"); code != "0" {
				t.Errorf("exit code after podman stop is %s, want 0", code)
			}
		})
	}
}

func TestContainerWithAnotherPort(t *testing.T) {
	for _, image := range []string{minimalImage, fullImage} {
		t.Run(image, func(t *testing.T) {
			c := start(t, image, "-e", "PORT=8080").ready()
			c.exec("/bin/meridian", "status")
			podman(t, "healthcheck", "run", c.id)
			if logs := c.logs(); strings.Count(logs, "the access key test works") != 1 || strings.Contains(logs, ":8081") {
				t.Error("want one warning and no Region's port in the log")
			}
		})
	}
}

func TestContainerWithLocalKMSSeed(t *testing.T) {
	const id = "11111111-2222-4333-8444-555555555555"
	seed := mount(t, "/init", map[string]string{"seed.yaml": "Keys: [{Metadata: {KeyId: " + id + "}}]"})

	c := start(t, minimalImage, seed).ready()
	wantText(t, c.keyARN("4566", "us-east-1", id), ":us-east-1:000000000000:")

	c = start(t, fullImage, seed, mount(t, "/data", nil)).ready()
	for _, port := range []string{"8080", "4566"} {
		wantText(t, c.keyARN(port, "eu-west-2", id), ":eu-west-2:111122223333:")
	}
	c.exec("test", "-e", "/data/meridian/cluster.json")
	c.exec("test", "-s", "/licenses/THIRD_PARTY_NOTICES", "-a", "-s", "/licenses/debian/python3-moto/copyright")
}

func health(t *testing.T, c container) string {
	t.Helper()
	resp, err := http.Get(c.url("4566") + "/_localstack/health")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.Status + " " + string(body)
}

func TestContainerWaitsForScripts(t *testing.T) {
	c := start(t, fullImage, mount(t, "/docker-entrypoint-initaws.d", map[string]string{"keys.sh": `set -e
curl -fsS "http://localhost:4566/_localstack/health" "http://$HOSTNAME:4566/_localstack/health"
export AWS_DEFAULT_REGION=eu-west-1
awslocal kms create-key --tags TagKey=_custom_id_,TagValue=orders
awslocal kms encrypt --key-id orders --plaintext "not base64"
mkfifo /tmp/resume
echo waiting
cat /tmp/resume
`})).awaitLine("waiting")
	wantText(t, health(t, c), "503")
	if exec.Command("podman", "healthcheck", "run", c.id).Run() == nil {
		t.Error("the container is healthy while a script runs")
	}
	c.exec("sh", "-c", ": >/tmp/resume")
	wantText(t, health(t, c.ready()), `"s3": "running"`)
	c.keyARN("8080", "eu-west-1", "orders")
	if strings.Contains(podman(t, "top", c.id, "args"), "moto") {
		t.Error("moto runs although only KMS was used")
	}
}

func TestContainerWithFailedScript(t *testing.T) {
	script := mount(t, readyDir, map[string]string{"keys.sh": "#!/bin/sh\r\n"})
	c := start(t, fullImage, script)
	if code := podman(t, "wait", c.id); code != "1" || strings.Contains(c.logs(), "Ready") {
		t.Errorf("exit code %s, want 1 and no Ready line", code)
	}
	wantText(t, c.logs(), "keys.sh failed: the script has Windows (CRLF) line endings")

	start(t, fullImage, script, "-e", "MERIDIAN_IGNORE_SCRIPT_ERRORS=1").ready()
	start(t, minimalImage, script).ready()
}

func TestContainerForwardsToMoto(t *testing.T) {
	script := mount(t, readyDir, map[string]string{"stack.py": `
import boto3, botocore.exceptions

kms, s3, iam = (boto3.client(service) for service in ("kms", "s3", "iam"))
key = kms.create_key()["KeyMetadata"]["Arn"]
s3.create_bucket(Bucket="orders")
s3.put_object(Bucket="orders", Key="1", Body=b"order", ServerSideEncryption="aws:kms", SSEKMSKeyId=key)
print(s3.get_object(Bucket="orders", Key="1")["Body"].read())
kms.disable_key(KeyId=key)
try:
    s3.get_object(Bucket="orders", Key="1")
except botocore.exceptions.ClientError as e:
    print(e)

trust = '{"Statement": [{"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "000000000000"}}]}'
role = iam.create_role(RoleName="app", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
iam.attach_role_policy(RoleName="app", PolicyArn="arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess")
sts = boto3.client("sts", aws_access_key_id="AKIAMERIDIANADMIN000", aws_secret_access_key="meridian-admin")
print(sts.assume_role(RoleArn=role, RoleSessionName="test")["AssumedRoleUser"]["Arn"])
`})
	c := start(t, fullImage, script, "--user=12345", "--read-only", "-e", "MERIDIAN_ENFORCE_KEYS=1",
		"-e", "GATEWAY_LISTEN=:4599", "-e", "DEFAULT_REGION=us-east-1").ready()
	for _, part := range []string{"b'order'", "KMS.DisabledException", "assumed-role/app/test"} {
		wantText(t, c.logs(), part)
	}
	wantText(t, c.exec("awslocal", "s3", "ls"), "orders")
}

// Debian's moto only recommends the libraries that some of its services import.
func TestContainerHasAllOfMoto(t *testing.T) {
	podman(t, "run", "--rm", imageName(t, fullImage), "python", "-c", `
import importlib, pathlib, moto
services = [urls.parent.name for urls in pathlib.Path(moto.__file__).parent.glob("*/urls.py")]
assert "cloudformation" in services
for service in services:
    importlib.import_module(f"moto.{service}.urls")
`)
}

// These are the steps of LocalStackContainer in Testcontainers for Java.
func TestContainerWithReplacedEntryPoint(t *testing.T) {
	starter := mount(t, "/starter", map[string]string{"start.sh": "#!/bin/bash\n/usr/local/bin/docker-entrypoint.sh\n"})
	c := start(t, fullImage, starter, `--entrypoint=["sh", "-c", "/starter/start.sh"]`).ready()
	wantText(t, c.exec("awslocal", "kms", "create-key"), "arn:aws:kms:us-east-1:000000000000:key/")
	wantText(t, podman(t, "run", "--rm", imageName(t, fullImage), "meridian", "version"), "meridian")
}

func TestContainerWithNodeModule(t *testing.T) {
	image := imageName(t, fullImage)
	if os.Getenv("NODE_PATH") == "" {
		t.Skip("npm could not install @testcontainers/localstack")
	}
	if out, err := exec.CommandContext(t.Context(), "node", "testdata/localstack.cjs", image).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// composeService is the part of a Compose service that startService understands.
type composeService struct {
	Image       string
	Ports       []string
	Environment map[string]string
	Volumes     []string
	Healthcheck struct{ Test []string }
}

// startService runs the service "floci" of docs/drop-in.md, with the scripts in its volume. It leaves out the
// service's ports, because start publishes free ones.
func startService(t *testing.T, scripts map[string]string) (container, composeService) {
	t.Helper()
	page, err := os.ReadFile("../../docs/drop-in.md")
	if err != nil {
		t.Fatal(err)
	}
	var compose struct{ Services map[string]composeService }
	decoder := yaml.NewDecoder(bytes.NewReader(regexp.MustCompile("services:\n  floci:[^`]*").Find(page)))
	decoder.KnownFields(true)
	if err := decoder.Decode(&compose); err != nil {
		t.Fatal(err)
	}
	service := compose.Services["floci"]
	dir := t.TempDir()
	for name, text := range scripts {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil { // floci needs no chmod +x
			t.Fatal(err)
		}
	}
	flags := []string{"--volume=" + strings.Replace(service.Volumes[0], "./init", dir, 1)}
	for name, value := range service.Environment {
		flags = append(flags, "--env="+name+"="+value)
	}
	return start(t, fullImage, flags...).ready(), service
}

func TestContainerReplacesFloci(t *testing.T) {
	const id = "11111111-2222-4333-8444-555555555555"
	c, service := startService(t, map[string]string{
		"tags.json": `[{"TagKey": "floci:override-id", "TagValue": "` + id + `"}]`,
		"keys.sh": `#!/bin/sh
set -euo pipefail
aws kms create-key --tags file://tags.json
awslocal kms create-alias --alias-name alias/orders --target-key-id ` + id + `
blob=$(aws kms encrypt --key-id alias/orders --plaintext aGVsbG8= --query CiphertextBlob --output text)
awslocal kms decrypt --ciphertext-blob "$blob" --query Plaintext`,
	})
	wantText(t, c.logs(), `"aGVsbG8="`) // the argument was base64, so it was not encoded again
	wantText(t, c.keyARN("4566", "eu-west-1", "alias/orders"), "arn:aws:kms:eu-west-1:111122223333:key/"+id)
	wantText(t, c.exec(service.Healthcheck.Test[1:]...), `"kms":"running"`)
	if strings.Contains(c.logs(), "ignoring") {
		t.Error("a variable of the service was ignored")
	}
	wantText(t, c.exec("curl", "-fsS", "-X", "POST", "http://localhost:4566/_floci/state/reset"), "OK")
	wantText(t, c.exec("awslocal", "kms", "list-keys"), `"Keys": []`)
}

func TestContainerReplacesMiniStack(t *testing.T) {
	script := mount(t, "/docker-entrypoint-initaws.d/ready.d", map[string]string{"keys.sh": "aws kms create-key"})
	c := start(t, fullImage, script, mount(t, "/data", nil),
		"-e", "MINISTACK_REGION=eu-west-1", "-e", "GATEWAY_PORT=4599").ready()
	podman(t, "healthcheck", "run", c.id)
	wantText(t, c.exec("curl", "-fsS", "-X", "POST", "http://localhost:4599/_ministack/reset?init=1"), "ok")
	if keys := c.exec("awslocal", "kms", "list-keys"); strings.Count(keys, ":eu-west-1:000000000000:") != 1 {
		t.Errorf("want the one key of the script's second run, got %s", keys)
	}

	persistent := start(t, fullImage, "-e", "PERSIST_STATE=1").ready()
	wantText(t, persistent.logs(), "created a cluster in /tmp/ministack-state/meridian")
}
