package stack

import (
	"net/http"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

func TestChangingTheKeyOfASecret(t *testing.T) {
	sizetest.Slow(t)
	const usable, gone, denied = "usable", "pending deletion", "denied"
	for name, c := range map[string]struct {
		during   string // the old key's state during UpdateSecret
		deleted  string // the key that is pending deletion afterwards; the other one is usable
		version  string
		readable bool
	}{
		"re-encrypted":                {usable, "old", "current", true},
		"still under the old key":     {usable, "new", "current", true},
		"custom label":                {usable, "old", "custom", false},
		"old key is gone":             {gone, "old", "current", false},
		"no permission":               {denied, "old", "current", false},
		"no permission, then granted": {denied, "new", "current", true},
	} {
		t.Run(name, func(t *testing.T) {
			describe := func(key string) string {
				return `{"ARN":"` + secretARN + `","KmsKeyId":"` + key + `",` +
					`"VersionIdsToStages":{"` + c.version + `":["AWSCURRENT"]}}`
			}
			s := newScripted(t, map[string]string{
				"UpdateSecret": "{}", "ReplicateSecretToRegions": "{}",
				"GetSecretValue": `{"ARN":"` + secretARN + `","VersionId":"` + c.version + `"}`,
				"ListSecretVersionIds": `{"Versions":[{"VersionId":"current","VersionStages":["AWSCURRENT"]},` +
					`{"VersionId":"custom","VersionStages":["mine"]}]}`,
			})
			s.withRealKMS(func(t *testing.T) {
				before, after := s.createKey("us-east-1", "alias/old"), s.createKey("us-east-1", "alias/new")
				switch c.during {
				case gone:
					s.change("ScheduleKeyDeletion", before)
				case denied:
					s.allowOnly(before, "kms:PutKeyPolicy")
				}
				s.replies["DescribeSecret"] = describe(before)
				if w := s.send(`secretsmanager UpdateSecret {"SecretId":"db","KmsKeyId":"` + after + `"}`); w.Code != 200 {
					t.Fatalf("UpdateSecret: %d %s", w.Code, w.Body)
				}
				s.replies["DescribeSecret"] = describe(after)
				if c.during == denied {
					s.allowOnly(before, "kms:*")
				}
				if c.during != gone {
					s.change("ScheduleKeyDeletion", map[string]string{"old": before, "new": after}[c.deleted])
				}
				for _, operation := range []string{"GetSecretValue", "ReplicateSecretToRegions"} {
					w := s.send("secretsmanager " + operation + ` {"SecretId":"db"}`)
					if (w.Code == http.StatusOK) != c.readable {
						t.Errorf("%s: response = %d %s, want success: %t", operation, w.Code, w.Body, c.readable)
					}
				}
			})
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
