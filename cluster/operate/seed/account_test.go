package seed_test

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

const (
	owner      = "111122223333"
	ownerRoot  = "arn:aws:iam::" + owner + ":root"
	ownerRole  = "arn:aws:iam::" + owner + ":role/orders"
	firstKey   = "00000000-0000-4000-8000-000000000001"
	secondKey  = "00000000-0000-4000-8000-000000000002"
	sharedKey  = "mrk-00000000000040008000000000000003"
	east, west = "us-east-1", "eu-west-1"
)

type object = map[string]any

// mockAccount is an in-memory AWS account. It returns the response to a request, or nil for the
// response of an account with one plain symmetric key.
type mockAccount func(region, operation, key string) object

// RoundTrip implements http.RoundTripper.
func (a mockAccount) RoundTrip(r *http.Request) (*http.Response, error) {
	_, operation, _ := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
	var in struct{ KeyId string }
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		return nil, err
	}
	body := a(sigv4.ScopeRegion(r), operation, in.KeyId)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	if body == nil {
		body = map[string]object{
			"ListAliases": {"Aliases": []any{}}, "ListKeys": keyList(firstKey), "DescribeKey": metadata(nil),
			"ListResourceTags": {"Tags": []any{}}, "ListGrants": {"Grants": []any{}}, "GetKeyRotationStatus": {},
			"GetKeyPolicy": policyFor(ownerRoot, nil),
		}[operation]
	}
	status := http.StatusOK
	if code := body["__type"]; code == "KMSInternalException" {
		status = http.StatusInternalServerError
	} else if code != nil {
		status = http.StatusBadRequest
	}
	return &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(toJSON(body))), Request: r}, nil
}

func (a mockAccount) endpoint() endpoint.Endpoint {
	return endpoint.Endpoint{URL: "http://127.0.0.1", HTTP: &http.Client{Transport: a}}
}

// responses returns an account with a fixed response per operation.
func responses(byOperation map[string]object) mockAccount {
	return func(_, operation, _ string) object { return byOperation[operation] }
}

func toJSON(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(text)
}

func apiError(code string) object { return object{"__type": code} }

func keyList(ids ...string) object {
	keys := []object{}
	for _, id := range ids {
		keys = append(keys, object{"KeyId": id})
	}
	return object{"Keys": keys}
}

// metadata describes an enabled symmetric key, with the given fields replaced.
func metadata(fields object) object {
	m := object{
		"AWSAccountId": owner, "KeyManager": "CUSTOMER", "KeyState": "Enabled",
		"KeySpec": "SYMMETRIC_DEFAULT", "KeyUsage": "ENCRYPT_DECRYPT", "Origin": "AWS_KMS",
	}
	maps.Copy(m, fields)
	return object{"KeyMetadata": m}
}

// policyFor is a response with a policy that allows everything to principals, with the given statement fields added.
func policyFor(principals any, fields object) object {
	statement := object{"Effect": "Allow", "Principal": object{"AWS": principals}, "Action": "kms:*", "Resource": "*"}
	maps.Copy(statement, fields)
	return object{"Policy": toJSON(object{"Version": "2012-10-17", "Id": "key-default-1", "Statement": []object{statement}})}
}

func grantList(grants ...object) object {
	for _, g := range grants {
		g["Operations"] = []string{"Decrypt"}
	}
	return object{"Grants": grants}
}

func aliasList(name, target string) object {
	return object{"Aliases": []object{{"AliasName": name, "TargetKeyId": target}}}
}

// export runs the equivalent of `meridian seed from` against a mock account.
func export(t *testing.T, a mockAccount, regions ...string) *seed.Export {
	t.Helper()
	exported, err := seed.From(t.Context(), a.endpoint(), regions, "", builtin.Set())
	kmstest.OK(t, err)
	return exported
}

// serve runs `serve --seed-file`.
func serve(t *testing.T, file []byte, regions ...string) *kmstest.KMS {
	t.Helper()
	path := filepath.Join(t.TempDir(), "keys.yaml")
	kmstest.OK(t, os.WriteFile(path, file, 0o600))
	return kmstest.Start(t, kmstest.Regions(regions...), kmstest.SeedFile(path))
}

func parse(t *testing.T, file []byte) []seed.Key {
	t.Helper()
	f, err := seed.Parse(file, builtin.Set())
	kmstest.OK(t, err)
	return f.Keys
}

// wantLines checks that each line contains the corresponding text.
func wantLines(t *testing.T, lines []string, want ...string) {
	t.Helper()
	ok := len(lines) == len(want)
	for i := 0; ok && i < len(want); i++ {
		ok = strings.Contains(lines[i], want[i])
	}
	if !ok {
		t.Errorf("got %q, want lines with %q", lines, want)
	}
}
