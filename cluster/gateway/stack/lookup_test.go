package stack

import (
	"net/http"
	"strings"
	"testing"
)

// TestBackendErrorsPassWithoutKeyChecks checks that a missing resource or a malformed request gets the
// backend's own error, and not one about a key.
func TestBackendErrorsPassWithoutKeyChecks(t *testing.T) {
	const rejection = `{"ARN":"` + secretARN + `","Parameter":{"Type":"SecureString","KeyId":"k"}}`
	s := newScripted(t, map[string]string{})
	for _, name := range []string{
		"GetSecretValue", "PutSecretValue", "ReplicateSecretToRegions", "GetParameter", "CreateLogGroup",
		"GET /b/o", "HEAD /b/source", "PUT /b/o",
	} {
		s.replies[name] = "status=400 sse=aws:kms|" + rejection
	}
	for _, request := range []string{
		`secretsmanager GetSecretValue {"SecretId":"db"}`,
		`secretsmanager PutSecretValue {"SecretId":"db","SecretString":"x"}`,
		`secretsmanager ReplicateSecretToRegions {"SecretId":"db"}`,
		`ssm GetParameter {"WithDecryption":true}`,
		`logs CreateLogGroup {"kmsKeyId":"k"}`,
		"s3 GET /b/o",
		"s3 PUT /b/o x-amz-copy-source=b/source",
	} {
		if w := s.send(request); w.Body.String() != rejection || s.kms.requests != nil {
			t.Errorf("%s: got %d %s, with the KMS requests %q", request, w.Code, w.Body, s.kms.requests)
		}
	}
	if w := s.send(`secretsmanager PutSecretValue {"Sec`); w.Body.String() != rejection || len(s.seen) != 1 {
		t.Errorf("malformed JSON: got %d %s after the requests %q", w.Code, w.Body, s.seen)
	}
}

// TestFailedLookupFailsTheRequest checks that a failure of the backend never skips a key check.
func TestFailedLookupFailsTheRequest(t *testing.T) {
	s := newScripted(t, map[string]string{
		"DescribeSecret": "crash", "DescribeParameters": "crash", "HEAD /b/source": "crash",
		"PutSecretValue": "{}", "ReplicateSecretToRegions": "{}", "PutParameter": "{}", "PUT /b/o": "",
		"GetSecretValue":      `{"ARN":"` + secretARN + `"}`,
		"BatchGetSecretValue": `{"SecretValues":[{"ARN":"` + secretARN + `"}]}`,
		"GetParameter":        `{"Parameter":{"Name":"p","Type":"SecureString"}}`,
	})
	for _, request := range []string{
		`secretsmanager GetSecretValue {"SecretId":"db"}`,
		`secretsmanager BatchGetSecretValue {}`,
		`secretsmanager PutSecretValue {"SecretId":"db","SecretString":"x"}`,
		`secretsmanager ReplicateSecretToRegions {"SecretId":"db"}`,
		`ssm GetParameter {"WithDecryption":true}`,
		`ssm PutParameter {"Name":"p","Overwrite":true}`,
		"s3 PUT /b/o x-amz-copy-source=b/source",
	} {
		if w := s.send(request); w.Code != http.StatusBadGateway {
			t.Errorf("%s: response = %d %s, want 502", request, w.Code, w.Body)
		}
	}
}

func TestS3EncryptionSettings(t *testing.T) {
	s := newScripted(t, map[string]string{
		"GET /b?encryption=":     bucketEncryption("k", true),
		"GET /plain?encryption=": strings.Replace(bucketEncryption("", true), "aws:kms", "AES256", 1),
		"PUT /b/o":               "", "PUT /plain/o": "", "POST /b/o?select": "", "GET /moto-api/data.json": "sse=aws:kms|",
		"GET /b/dual":       "sse=aws:kms:dsse sse-aws-kms-key-id=k|data",
		"GET /b/range":      "status=206 sse=aws:kms sse-aws-kms-key-id=k|data",
		"POST /b/o?uploads": "<R><UploadId>u</UploadId></R>",
	})
	s.expect("s3 PUT /b/o sse-bucket-key-enabled=false", 1, "us-east-1 GenerateDataKey k arn:aws:s3:::b/o")
	if !strings.HasSuffix(s.scopes[0], " localhost") { // moto takes a dotted host name for a bucket
		t.Errorf("the lookup went to %s, want the host localhost", s.scopes[0])
	}
	s.expect("s3 PUT /plain/o", 1)
	if got := s.last.Header.Get(encryptionHeader); got != "" {
		t.Errorf("a write to a bucket without SSE-KMS got the encryption %s", got)
	}
	s.expect("s3 POST /b/o?select", 0)
	s.expect("s3 GET /moto-api/data.json Authorization=", 0) // moto's own API, not a bucket
	s.expect("s3 GET /b/dual", 0, "us-east-1 Decrypt k arn:aws:s3:::b/dual")
	if w := s.send("s3 GET /b/range"); w.Code != http.StatusPartialContent || len(s.kms.requests) != 1 {
		t.Errorf("a range: status %d, with the KMS requests %q", w.Code, s.kms.requests)
	}

	s.withRealKMS(func(t *testing.T) {
		key := s.createKey("us-east-1", "alias/k")
		s.change("DisableKey", key)
		s.replies["GET /b?encryption="] = bucketEncryption(key, true)
		s.replies["GET /b/range"] = "status=206 sse=aws:kms sse-aws-kms-key-id=" + key + "|data"
		for _, request := range []string{"s3 POST /b/o?uploads", "s3 PUT /b/o", "s3 GET /b/range"} {
			if w := s.send(request); !strings.Contains(w.Body.String(), "KMS.DisabledException") {
				t.Errorf("%s with a disabled key: %d %s", request, w.Code, w.Body)
			}
		}
	})
}

// TestKeyOfReplicaSecret reads secrets in us-east-1 whose keys moto reports wrongly or not at all.
func TestKeyOfReplicaSecret(t *testing.T) {
	const (
		read    = `secretsmanager GetSecretValue {"SecretId":"db"}`
		westKey = "arn:aws:kms:eu-west-1:000000000000:key/w"
	)
	s := newScripted(t, map[string]string{"GetSecretValue": `{"ARN":"` + secretARN + `","VersionId":"v1"}`})
	expectKey := func(reported, primary, want string) {
		t.Helper()
		s.replies["DescribeSecret"] = `{"ARN":"` + secretARN + `","KmsKeyId":"` + reported + `","PrimaryRegion":"` + primary + `"}`
		s.expect(read, 1, "us-east-1 Decrypt "+want+" "+secretARN+" v1")
	}
	expectKey(keyPrefix+"k", "us-east-1", keyPrefix+"k") // a primary
	expectKey(westKey, "", westKey)                      // a mistake, which KMS reports
	expectKey(westKey, "eu-west-1", defaultSecretKey)    // a replica that Meridian did not see created

	westSecret := secretInRegion(secretARN, "eu-west-1")
	s.replies["CreateSecret"] = `{"ARN":"` + westSecret + `","ReplicationStatus":[{"Region":"sa-east-1","KmsKeyId":"s"}]}`
	out := s.expect(`secretsmanager CreateSecret {"Name":"db","AddReplicaRegions":[{"Region":"us-east-1","KmsKeyId":"r"}]}`, 0,
		"us-east-1 GenerateDataKey r "+secretARN+" "+validationVersion)
	if out != s.replies["CreateSecret"] {
		t.Errorf("the status of an unknown replica was changed: %s", out)
	}
	expectKey(westKey, "eu-west-1", "r")
	expectKey("own", "", "own") // no longer a replica
	if out := s.expect(`secretsmanager DescribeSecret {"SecretId":"db"}`, 0); !strings.Contains(out, `"KmsKeyId":"own"`) {
		t.Errorf("the former replica is described as %s", out)
	}
}
