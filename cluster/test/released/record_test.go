package released

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/clustertest"
)

const (
	east = "us-east-1"
	west = "eu-west-1"
)

// recorder drives a released binary to store one of each kind of object, and records its responses.
type recorder struct {
	t         *testing.T
	program   string
	data      string
	port      int
	exchanges []exchange
}

// TestKeep generates the testdata directory for a release. Only `make released` runs it.
func TestKeep(t *testing.T) {
	program, version := os.Getenv("MERIDIAN_BEFORE"), os.Getenv("MERIDIAN_RELEASE")
	if program == "" || version == "" {
		t.Skip("set MERIDIAN_BEFORE and MERIDIAN_RELEASE, or run `make released`")
	}
	to, err := filepath.Abs(filepath.Join("testdata", version))
	kmstest.OK(t, err)
	port := clustertest.FreePort(t, 2, 1)
	k := &recorder{t: t, program: program, data: filepath.Join(t.TempDir(), "cluster"), port: port}
	defer k.run("down")
	k.run("up", "--detach", "--port", strconv.Itoa(port), "--regions", east+","+west, "--nodes", "1",
		"--identity", filepath.Join(to, "identity.yaml"), "--seed-file", filepath.Join(to, "keys.yaml"), "--throttle", filepath.Join(to, "throttle.yaml"), "--lag", filepath.Join(to, "lag.yaml"))
	k.run("record", "start", filepath.Join(to, "run.jsonl"))
	k.store()
	k.run("record", "stop")
	k.run("lag", "--wait-converged")
	// Shredding runs in the background. It must end first, or the backup lacks one of the recorded events.
	kmstest.Eventually(t, "the deleted key is shredded", func() error {
		if !bytes.Contains(k.run("events", "-o", "json"), []byte("KeyMaterialDestroyed")) {
			return errors.New("no KeyMaterialDestroyed event yet")
		}
		return nil
	})
	k.recordReads()
	k.run("backup", east, filepath.Join(to, "us.backup"), "--keyring", t.TempDir())
	var events []any
	kmstest.OK(t, json.Unmarshal(k.run("events", "-o", "json"), &events))
	writeLines(t, filepath.Join(to, "events.jsonl"), events)
	writeLines(t, filepath.Join(to, "answers.jsonl"), k.exchanges)
	k.run("down")
	out, err := exec.Command("tar", "-C", k.data, "--sort=name", "--owner=0", "--group=0", "--exclude=log", "--exclude=*.log.old", "--exclude=supervisor.*", "--exclude=front.*",
		"-czf", filepath.Join(to, "cluster.tar.gz"), ".").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// writeLines writes values to path as JSON Lines.
func writeLines[T any](t *testing.T, path string, values []T) {
	t.Helper()
	var text bytes.Buffer
	for _, v := range values {
		kmstest.OK(t, json.NewEncoder(&text).Encode(v))
	}
	kmstest.OK(t, os.WriteFile(path, text.Bytes(), 0o644))
}

func (r *recorder) run(args ...string) []byte {
	r.t.Helper()
	cmd := exec.Command(r.program, append(args, "--data", r.data)...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		r.t.Fatalf("%v: %v: %s", args, err, &stderr)
	}
	return out
}

type object = map[string]any

// do sends a request that must succeed and returns the response without recording it.
func (r *recorder) do(region, operation string, in object) object {
	r.t.Helper()
	q, err := exchange{Region: region, Operation: operation, Input: in}.send(http.DefaultClient, fmt.Sprintf("http://127.0.0.1:%d", r.port))
	if err != nil || q.Error != "" {
		r.t.Fatalf("%s %v failed: %v %s", operation, in, err, q.Error)
	}
	return q.Output
}

// record sends a request and saves the response, which later versions must reproduce.
func (r *recorder) record(region, operation string, in object) object {
	r.t.Helper()
	q, err := exchange{Region: region, Operation: operation, Input: in}.send(http.DefaultClient, fmt.Sprintf("http://127.0.0.1:%d", r.port))
	kmstest.OK(r.t, err)
	r.exchanges = append(r.exchanges, q)
	return q.Output
}

func (r *recorder) create(region string, in object) string {
	r.t.Helper()
	return r.do(region, "CreateKey", in)["KeyMetadata"].(object)["KeyId"].(string)
}

// store creates one of each kind of stored object: keys, aliases, grants, policies and so on.
func (r *recorder) store() {
	const text = "aGVsbG8=" // "hello" in base64
	shared := r.create(east, object{"MultiRegion": true, "Description": "shared", "Tags": []object{{"TagKey": "team", "TagValue": "billing Ü"}}})
	r.do(east, "CreateAlias", object{"AliasName": "alias/shared", "TargetKeyId": shared})
	r.do(east, "ReplicateKey", object{"KeyId": shared, "ReplicaRegion": west, "Description": "the replica", "Tags": []object{{"TagKey": "team", "TagValue": "shipping"}}})
	kmstest.Eventually(r.t, "the replica is there", func() error {
		q, err := exchange{Region: west, Operation: "DescribeKey", Input: object{"KeyId": shared}}.send(http.DefaultClient, fmt.Sprintf("http://127.0.0.1:%d", r.port))
		if err == nil && (q.Error != "" || q.Output["KeyMetadata"].(object)["KeyState"] != "Enabled") {
			err = fmt.Errorf("not yet: %v", q)
		}
		return err
	})
	r.do(west, "CreateAlias", object{"AliasName": "alias/replica", "TargetKeyId": shared})
	context := object{"app": "x"}
	first := r.do(east, "Encrypt", object{"KeyId": shared, "Plaintext": text, "EncryptionContext": context})["CiphertextBlob"]
	r.do(east, "EnableKeyRotation", object{"KeyId": shared, "RotationPeriodInDays": 180})
	r.do(east, "RotateKeyOnDemand", object{"KeyId": shared})
	r.run("lag", "--wait-converged")
	second := r.do(west, "GenerateDataKey", object{"KeyId": shared, "KeySpec": "AES_256"})
	r.do(east, "CreateGrant", object{
		"KeyId": shared, "Name": "for-alice", "GranteePrincipal": "arn:aws:iam::111122223333:user/alice", "Operations": []string{"Decrypt", "DescribeKey"},
		"Constraints": object{"EncryptionContextSubset": context},
	})
	r.do(east, "PutKeyPolicy", object{"KeyId": shared, "PolicyName": "default", "Policy": `{"Version":"2012-10-17","Statement":[
		{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},"Action":"kms:*","Resource":"*"},
		{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::111122223333:user/alice"},"Action":"kms:Encrypt","Resource":"*"}]}`})
	moved := r.create(east, object{"MultiRegion": true, "Description": "its primary moved"})
	r.do(east, "ReplicateKey", object{"KeyId": moved, "ReplicaRegion": west})
	r.run("lag", "--wait-converged")
	r.do(east, "UpdatePrimaryRegion", object{"KeyId": moved, "PrimaryRegion": west})
	r.run("lag", "--wait-converged")

	digest := base64.StdEncoding.EncodeToString([]byte(strings.Repeat("d", 32)))
	for spec, algorithm := range map[string]string{"RSA_2048": "RSASSA_PSS_SHA_256", "ECC_NIST_P256": "ECDSA_SHA_256", "ECC_SECG_P256K1": "ECDSA_SHA_256", "ML_DSA_44": "ML_DSA_SHAKE_256"} {
		id, in := r.create(east, object{"KeySpec": spec, "KeyUsage": "SIGN_VERIFY", "Description": spec}), object{"Message": digest, "MessageType": "DIGEST", "SigningAlgorithm": algorithm}
		if spec == "ML_DSA_44" {
			in["MessageType"] = "RAW"
		}
		in["KeyId"] = id
		in["Signature"] = r.do(east, "Sign", in)["Signature"]
		r.record(east, "Verify", in)
		r.record(east, "GetPublicKey", object{"KeyId": id})
	}
	rsa := r.create(east, object{"KeySpec": "RSA_2048", "KeyUsage": "ENCRYPT_DECRYPT"})
	sealed := r.do(east, "Encrypt", object{"KeyId": rsa, "Plaintext": text, "EncryptionAlgorithm": "RSAES_OAEP_SHA_256"})["CiphertextBlob"]
	r.record(east, "Decrypt", object{"KeyId": rsa, "CiphertextBlob": sealed, "EncryptionAlgorithm": "RSAES_OAEP_SHA_256"})
	agreed, peer := r.create(east, object{"KeySpec": "ECC_NIST_P256", "KeyUsage": "KEY_AGREEMENT"}), r.create(east, object{"KeySpec": "ECC_NIST_P256", "KeyUsage": "KEY_AGREEMENT"})
	r.record(east, "DeriveSharedSecret", object{"KeyId": agreed, "KeyAgreementAlgorithm": "ECDH", "PublicKey": r.do(east, "GetPublicKey", object{"KeyId": peer})["PublicKey"]})
	r.record(east, "GenerateMac", object{"KeyId": "00000000-0000-4000-8000-000000000001", "MacAlgorithm": "HMAC_SHA_256", "Message": text})

	for _, region := range []string{east, west} {
		r.record(region, "Decrypt", object{"CiphertextBlob": first, "EncryptionContext": context})
		r.record(region, "Decrypt", object{"CiphertextBlob": second["CiphertextBlob"]})
	}
	imported := r.do(east, "Encrypt", object{"KeyId": "00000000-0000-4000-8000-000000000002", "Plaintext": text})["CiphertextBlob"]
	r.record(east, "Decrypt", object{"CiphertextBlob": imported})

	deleted := r.create(east, object{"Description": "deleted"})
	gone := r.do(east, "Encrypt", object{"KeyId": deleted, "Plaintext": text})["CiphertextBlob"]
	r.do(east, "ScheduleKeyDeletion", object{"KeyId": deleted, "PendingWindowInDays": 7})
	r.do(east, "DisableKey", object{"KeyId": r.create(east, object{"Description": "disabled"})})
	r.do(east, "ScheduleKeyDeletion", object{"KeyId": r.create(east, object{"Description": "to be deleted"}), "PendingWindowInDays": 30})
	r.run("clock", "advance", "8d")
	r.record(east, "Decrypt", object{"CiphertextBlob": gone})
	r.record(east, "DescribeKey", object{"KeyId": deleted})
}

// recordReads records the responses to the List, Describe and Get operations for every key in both
// Regions.
func (r *recorder) recordReads() {
	for _, region := range []string{east, west} {
		r.record(region, "ListAliases", object{})
		for _, one := range r.record(region, "ListKeys", object{})["Keys"].([]any) {
			key := object{"KeyId": one.(object)["KeyId"]}
			for _, operation := range []string{"DescribeKey", "ListAliases", "ListGrants", "ListResourceTags", "ListKeyPolicies", "GetKeyRotationStatus", "ListKeyRotations"} {
				r.record(region, operation, key)
			}
			r.record(region, "GetKeyPolicy", object{"KeyId": key["KeyId"], "PolicyName": "default"})
		}
	}
}
