package stack

import (
	"net/http"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func TestChangingTheKeyOfASecret(t *testing.T) {
	const before, after = keyPrefix + "old", keyPrefix + "new"
	gone := kmsapi.Errorf(kmsapi.KMSInvalidStateException, "pending deletion")
	denied := kmsapi.Errorf(kmsapi.AccessDeniedException, "denied")
	for name, c := range map[string]struct {
		during   *kmsapi.Error // the old key's error during UpdateSecret
		unusable string        // key that fails afterwards
		version  string
		readable bool
	}{
		"re-encrypted":                {nil, before, "current", true},
		"still under the old key":     {nil, after, "current", true},
		"custom label":                {nil, before, "custom", false},
		"old key is gone":             {gone, before, "current", false},
		"no permission":               {denied, before, "current", false},
		"no permission, then granted": {denied, after, "current", true},
	} {
		t.Run(name, func(t *testing.T) {
			describe := func(key string) string {
				return `{"ARN":"` + secretARN + `","KmsKeyId":"` + key + `",` +
					`"VersionIdsToStages":{"` + c.version + `":["AWSCURRENT"]}}`
			}
			s := newScripted(t, map[string]string{
				"DescribeSecret": describe(before), "UpdateSecret": "{}", "ReplicateSecretToRegions": "{}",
				"GetSecretValue": `{"ARN":"` + secretARN + `","VersionId":"` + c.version + `"}`,
				"ListSecretVersionIds": `{"Versions":[{"VersionId":"current","VersionStages":["AWSCURRENT"]},` +
					`{"VersionId":"custom","VersionStages":["mine"]}]}`,
			})
			s.kms.fail = map[string]*kmsapi.Error{before: c.during}
			if w := s.send(`secretsmanager UpdateSecret {"SecretId":"db","KmsKeyId":"` + after + `"}`); w.Code != 200 {
				t.Fatalf("UpdateSecret: %d %s", w.Code, w.Body)
			}
			s.replies["DescribeSecret"] = describe(after)
			s.kms.fail = map[string]*kmsapi.Error{c.unusable: gone}
			for _, operation := range []string{"GetSecretValue", "ReplicateSecretToRegions"} {
				w := s.send("secretsmanager " + operation + ` {"SecretId":"db"}`)
				if (w.Code == http.StatusOK) != c.readable {
					t.Errorf("%s: %d %s", operation, w.Code, w.Body)
				}
			}
		})
	}
}

func TestMultipartObjectKeepsItsBucketKey(t *testing.T) {
	const stored = "sse=aws:kms sse-aws-kms-key-id=" + keyPrefix + "k "
	s := newScripted(t, map[string]string{
		"POST /b/o?uploads":    "<R><UploadId>u</UploadId></R>",
		"POST /b/o?uploadId=u": "<R><ETag>&quot;e-1&quot;</ETag></R>",
		"GET /b/o":             stored + `etag="e-1"|data`, // moto omits the Bucket Key header
	})
	s.send("s3 POST /b/o?uploads " + stored + "sse-bucket-key-enabled=true")
	s.send("s3 POST /b/o?uploadId=u")
	s.expect("s3 GET /b/o", 0, "us-east-1 Decrypt "+keyPrefix+"k arn:aws:s3:::b")
	for _, replaced := range []string{`etag="other"`, `etag="e-1" x-amz-version-id=2`} {
		s.replies["GET /b/o"] = stored + replaced + "|data"
		s.expect("s3 GET /b/o", 0, "us-east-1 Decrypt "+keyPrefix+"k arn:aws:s3:::b/o")
	}
}
