package released

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/clustertest"
	"github.com/meridian-kms/meridian/cluster/kmstest"
)

const (
	east = "us-east-1"
	west = "eu-west-1"
)

// keeper has a released program store one thing of each kind, and writes down what it answers.
type keeper struct {
	t       *testing.T
	program string
	data    string
	port    int
	asked   []question
}

// TestKeep writes the folder of a released version. It is for releases, and skipped otherwise.
func TestKeep(t *testing.T) {
	program, version := os.Getenv("MERIDIAN_BEFORE"), os.Getenv("MERIDIAN_RELEASE")
	if program == "" || version == "" {
		t.Skip("MERIDIAN_BEFORE and MERIDIAN_RELEASE name no released program")
	}
	to, err := filepath.Abs(filepath.Join("testdata", version))
	kmstest.OK(t, err)
	port := clustertest.FreePort(t, 2, 1)
	k := &keeper{t: t, program: program, data: filepath.Join(t.TempDir(), "cluster"), port: port}
	defer k.run("down")
	k.run("up", "--detach", "--port", strconv.Itoa(port), "--regions", east+","+west, "--nodes", "1",
		"--identity", filepath.Join(to, "identity.yaml"), "--seed-file", filepath.Join(to, "keys.yaml"), "--throttle", filepath.Join(to, "throttle.yaml"), "--lag", filepath.Join(to, "lag.yaml"))
	k.run("record", "start", filepath.Join(to, "run.jsonl"))
	k.store()
	k.run("record", "stop")
	k.run("lag", "--wait-converged")
	k.look()
	k.run("backup", east, filepath.Join(to, "us.backup"))
	var events []any
	kmstest.OK(t, json.Unmarshal(k.run("events", "-o", "json"), &events))
	writeLines(t, filepath.Join(to, "events.jsonl"), events)
	writeLines(t, filepath.Join(to, "answers.jsonl"), k.asked)
	k.run("down")
	out, err := exec.Command("tar", "-C", k.data, "--sort=name", "--owner=0", "--group=0", "--exclude=audit", "--exclude=log", "--exclude=*.log.old", "--exclude=supervisor.*", "--exclude=front.*",
		"-czf", filepath.Join(to, "cluster.tar.gz"), ".").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// writeLines writes each value as a line of JSON.
func writeLines[T any](t *testing.T, path string, values []T) {
	t.Helper()
	var text bytes.Buffer
	for _, v := range values {
		kmstest.OK(t, json.NewEncoder(&text).Encode(v))
	}
	kmstest.OK(t, os.WriteFile(path, text.Bytes(), 0o644))
}

func (k *keeper) run(args ...string) []byte {
	k.t.Helper()
	cmd := exec.Command(k.program, append(args, "--data", k.data)...)
	var said strings.Builder
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		k.t.Fatalf("%v: %v: %s", args, err, &said)
	}
	return out
}

type object = map[string]any

// do makes a call that must succeed.
func (k *keeper) do(region, operation string, in object) object {
	k.t.Helper()
	q, err := question{Region: region, Operation: operation, Input: in}.ask(http.DefaultClient, fmt.Sprintf("http://127.0.0.1:%d", k.port))
	if err != nil || q.Error != "" {
		k.t.Fatalf("%s %v: %v %s", operation, in, err, q.Error)
	}
	return q.Output
}

// remember makes a call whose answer later versions must give, too.
func (k *keeper) remember(region, operation string, in object) object {
	k.t.Helper()
	q, err := question{Region: region, Operation: operation, Input: in}.ask(http.DefaultClient, fmt.Sprintf("http://127.0.0.1:%d", k.port))
	kmstest.OK(k.t, err)
	k.asked = append(k.asked, q)
	return q.Output
}

func (k *keeper) create(region string, in object) string {
	k.t.Helper()
	return k.do(region, "CreateKey", in)["KeyMetadata"].(object)["KeyId"].(string)
}

// store makes one thing of each kind.
func (k *keeper) store() {
	const text = "aGVsbG8=" // hello
	shared := k.create(east, object{"MultiRegion": true, "Description": "shared", "Tags": []object{{"TagKey": "team", "TagValue": "billing Ü"}}})
	k.do(east, "CreateAlias", object{"AliasName": "alias/shared", "TargetKeyId": shared})
	k.do(east, "ReplicateKey", object{"KeyId": shared, "ReplicaRegion": west, "Description": "the replica", "Tags": []object{{"TagKey": "team", "TagValue": "shipping"}}})
	kmstest.Eventually(k.t, "the replica is there", func() error {
		q, err := question{Region: west, Operation: "DescribeKey", Input: object{"KeyId": shared}}.ask(http.DefaultClient, fmt.Sprintf("http://127.0.0.1:%d", k.port))
		if err == nil && (q.Error != "" || q.Output["KeyMetadata"].(object)["KeyState"] != "Enabled") {
			err = fmt.Errorf("not yet: %v", q)
		}
		return err
	})
	k.do(west, "CreateAlias", object{"AliasName": "alias/replica", "TargetKeyId": shared})
	context := object{"app": "x"}
	first := k.do(east, "Encrypt", object{"KeyId": shared, "Plaintext": text, "EncryptionContext": context})["CiphertextBlob"]
	k.do(east, "EnableKeyRotation", object{"KeyId": shared, "RotationPeriodInDays": 180})
	k.do(east, "RotateKeyOnDemand", object{"KeyId": shared})
	k.run("lag", "--wait-converged")
	second := k.do(west, "GenerateDataKey", object{"KeyId": shared, "KeySpec": "AES_256"})
	k.do(east, "CreateGrant", object{
		"KeyId": shared, "Name": "for-alice", "GranteePrincipal": "arn:aws:iam::111122223333:user/alice", "Operations": []string{"Decrypt", "DescribeKey"},
		"Constraints": object{"EncryptionContextSubset": context},
	})
	k.do(east, "PutKeyPolicy", object{"KeyId": shared, "PolicyName": "default", "Policy": `{"Version":"2012-10-17","Statement":[
		{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},"Action":"kms:*","Resource":"*"},
		{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::111122223333:user/alice"},"Action":"kms:Encrypt","Resource":"*"}]}`})
	moved := k.create(east, object{"MultiRegion": true, "Description": "its primary moved"})
	k.do(east, "ReplicateKey", object{"KeyId": moved, "ReplicaRegion": west})
	k.run("lag", "--wait-converged")
	k.do(east, "UpdatePrimaryRegion", object{"KeyId": moved, "PrimaryRegion": west})
	k.run("lag", "--wait-converged")

	digest := base64.StdEncoding.EncodeToString([]byte(strings.Repeat("d", 32)))
	for spec, algorithm := range map[string]string{"RSA_2048": "RSASSA_PSS_SHA_256", "ECC_NIST_P256": "ECDSA_SHA_256", "ECC_SECG_P256K1": "ECDSA_SHA_256", "ML_DSA_44": "ML_DSA_SHAKE_256"} {
		id, in := k.create(east, object{"KeySpec": spec, "KeyUsage": "SIGN_VERIFY", "Description": spec}), object{"Message": digest, "MessageType": "DIGEST", "SigningAlgorithm": algorithm}
		if spec == "ML_DSA_44" {
			in["MessageType"] = "RAW"
		}
		in["KeyId"] = id
		in["Signature"] = k.do(east, "Sign", in)["Signature"]
		k.remember(east, "Verify", in)
		k.remember(east, "GetPublicKey", object{"KeyId": id})
	}
	rsa := k.create(east, object{"KeySpec": "RSA_2048", "KeyUsage": "ENCRYPT_DECRYPT"})
	sealed := k.do(east, "Encrypt", object{"KeyId": rsa, "Plaintext": text, "EncryptionAlgorithm": "RSAES_OAEP_SHA_256"})["CiphertextBlob"]
	k.remember(east, "Decrypt", object{"KeyId": rsa, "CiphertextBlob": sealed, "EncryptionAlgorithm": "RSAES_OAEP_SHA_256"})
	agreed, peer := k.create(east, object{"KeySpec": "ECC_NIST_P256", "KeyUsage": "KEY_AGREEMENT"}), k.create(east, object{"KeySpec": "ECC_NIST_P256", "KeyUsage": "KEY_AGREEMENT"})
	k.remember(east, "DeriveSharedSecret", object{"KeyId": agreed, "KeyAgreementAlgorithm": "ECDH", "PublicKey": k.do(east, "GetPublicKey", object{"KeyId": peer})["PublicKey"]})
	k.remember(east, "GenerateMac", object{"KeyId": "00000000-0000-4000-8000-000000000001", "MacAlgorithm": "HMAC_SHA_256", "Message": text})

	for _, region := range []string{east, west} {
		k.remember(region, "Decrypt", object{"CiphertextBlob": first, "EncryptionContext": context})
		k.remember(region, "Decrypt", object{"CiphertextBlob": second["CiphertextBlob"]})
	}
	imported := k.do(east, "Encrypt", object{"KeyId": "00000000-0000-4000-8000-000000000002", "Plaintext": text})["CiphertextBlob"]
	k.remember(east, "Decrypt", object{"CiphertextBlob": imported})

	deleted := k.create(east, object{"Description": "deleted"})
	gone := k.do(east, "Encrypt", object{"KeyId": deleted, "Plaintext": text})["CiphertextBlob"]
	k.do(east, "ScheduleKeyDeletion", object{"KeyId": deleted, "PendingWindowInDays": 7})
	k.do(east, "DisableKey", object{"KeyId": k.create(east, object{"Description": "disabled"})})
	k.do(east, "ScheduleKeyDeletion", object{"KeyId": k.create(east, object{"Description": "to be deleted"}), "PendingWindowInDays": 30})
	k.run("clock", "advance", "8d")
	k.remember(east, "Decrypt", object{"CiphertextBlob": gone})
	k.remember(east, "DescribeKey", object{"KeyId": deleted})
}

// look asks for all that the Regions say of their keys.
func (k *keeper) look() {
	for _, region := range []string{east, west} {
		k.remember(region, "ListAliases", object{})
		for _, one := range k.remember(region, "ListKeys", object{})["Keys"].([]any) {
			key := object{"KeyId": one.(object)["KeyId"]}
			for _, operation := range []string{"DescribeKey", "ListAliases", "ListGrants", "ListResourceTags", "ListKeyPolicies", "GetKeyRotationStatus", "ListKeyRotations"} {
				k.remember(region, operation, key)
			}
			k.remember(region, "GetKeyPolicy", object{"KeyId": key["KeyId"], "PolicyName": "default"})
		}
	}
}
