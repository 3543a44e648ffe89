package cli

import (
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

func TestSwappedSecretIsNeitherPrintedNorStored(t *testing.T) {
	sizetest.Slow(t)
	const marker = "madeUpSecretOfForty"
	for _, mode := range []string{"--drop-in=false", "--drop-in=true"} {
		dir := t.TempDir()
		data := filepath.Join(dir, "data")
		t.Run(mode, func(t *testing.T) {
			recording := filepath.Join(dir, "calls")
			server := serveInProcess(t, "--data", data, "--regions", "us-east-1", "--record", recording, mode)
			for _, secret := range []string{marker + "Characters0123456789a", marker + "/haracters0123456789a"} {
				for _, scope := range []string{"us-east-1/kms", "us-east-1/sts", "mars-1/kms"} {
					sendWithAccessKey(t, server, secret, scope)
					for _, command := range []string{"explain", "explain -o json", "calls -o json", "audit -o json"} {
						r := runWithEnv(nil, append(strings.Fields(command), "--data", data)...)
						if output := r.stdout + r.stderr; strings.Contains(output, marker) {
							t.Errorf("after a request for %s, %s prints the secret:\n%s", scope, command, output)
						}
					}
				}
			}
			runWithEnv(nil, "calls", "-o", "json", "--data", data).want(t, 0, "****789a")
		})

		files := os.DirFS(dir)
		kmstest.OK(t, fs.WalkDir(files, ".", func(path string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return err
			}
			text, err := fs.ReadFile(files, path)
			if strings.Contains(string(text), marker) {
				t.Errorf("with %s, %s contains the secret", mode, path)
			}
			return err
		}))
	}
}

// sendWithAccessKey sends a write with a wrong signature. scope is a Region and a service, such as "us-east-1/kms".
func sendWithAccessKey(t *testing.T, server, accessKey, scope string) {
	t.Helper()
	body, contentType := "{}", "application/x-amz-json-1.1"
	signedHeaders := "host;x-amz-date;x-amz-target"
	isSTS := strings.HasSuffix(scope, "/sts")
	if isSTS {
		body, contentType = "Action=GetSessionToken&Version=2011-06-15", "application/x-www-form-urlencoded"
		signedHeaders = "host;x-amz-date"
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, server, strings.NewReader(body))
	kmstest.OK(t, err)
	if !isSTS {
		r.Header.Set("X-Amz-Target", "TrentService.CreateKey")
	}

	now := time.Now().UTC()
	credential := accessKey + now.Format("/20060102/") + scope + "/aws4_request"
	r.Header.Set("Content-Type", contentType)
	r.Header.Set("X-Amz-Date", now.Format("20060102T150405Z"))
	r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential="+credential+", SignedHeaders="+signedHeaders+
		", Signature="+strings.Repeat("0", 64))
	r.Close = true
	resp, err := http.DefaultClient.Do(r)
	kmstest.OK(t, err)
	kmstest.OK(t, resp.Body.Close())
}
