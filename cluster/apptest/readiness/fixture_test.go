package readiness

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
)

const (
	east, west     = "us-east-1", "eu-west-1"
	owner, partner = "111122223333", "444455556666"
	ownerRoot      = "arn:aws:iam::" + owner + ":root"
	appRole        = "arn:aws:iam::" + owner + ":role/service/app"
)

type object = map[string]any

// fixture is a cluster of two Regions in virtual time.
type fixture struct {
	*bubbletest.Cluster
	t   *testing.T
	key string // for Options.Key
}

func inCluster(t *testing.T, identity any, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		o := operate.Options{Regions: []string{east, west}, Nodes: 1}
		if identity != nil {
			o.Identity = &operate.Identity{Path: "identity.yaml", Text: []byte(jsonText(identity))}
		}
		test(&fixture{Cluster: bubbletest.New(t, bubbletest.Options{Options: o}), t: t})
	})
}

// admin sends a request as the operator, whose requests the check ignores.
func (f *fixture) admin(region, operation string, in object) (out object) {
	f.t.Helper()
	var raw json.RawMessage
	kmstest.OK(f.t, f.Client().Call(f.t.Context(), region, owner, operation, in, &raw))
	_ = json.Unmarshal(raw, &out) // some operations have no output
	return out
}

// createKey creates a multi-Region key in east. If westPolicy is not empty, it also creates a replica.
func (f *fixture) createKey(in object, westPolicy string) (id string) {
	f.t.Helper()
	if in["MultiRegion"] == nil {
		in["MultiRegion"] = true
	}
	id = endpoint.Text(f.admin(east, "CreateKey", in), "KeyMetadata.KeyId")
	if in["Origin"] == "EXTERNAL" {
		f.importMaterial(east, id)
	}
	if westPolicy != "" {
		f.admin(east, "ReplicateKey", object{"KeyId": id, "ReplicaRegion": west, "Policy": westPolicy})
		_, err := f.Client().AwaitConverged(f.t.Context())
		kmstest.OK(f.t, err)
	}
	return id
}

func (f *fixture) importMaterial(region, id string) {
	f.t.Helper()
	out := f.admin(region, "GetParametersForImport",
		object{"KeyId": id, "WrappingAlgorithm": "RSAES_OAEP_SHA_256", "WrappingKeySpec": "RSA_2048"})
	der, _ := base64.StdEncoding.DecodeString(endpoint.Text(out, "PublicKey"))
	public, err := x509.ParsePKIXPublicKey(der)
	kmstest.OK(f.t, err)
	wrapped, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, public.(*rsa.PublicKey), make([]byte, 32), nil)
	kmstest.OK(f.t, err)
	f.admin(region, "ImportKeyMaterial", object{
		"KeyId": id, "ImportToken": out["ImportToken"], "EncryptedKeyMaterial": wrapped,
		"ExpirationModel": "KEY_MATERIAL_DOES_NOT_EXPIRE",
	})
}

// keyWith creates a replicated key whose policies allow the root user to manage it, and have further statements.
func (f *fixture) keyWith(inEast, inWest []object) string {
	f.t.Helper()
	return f.createKey(object{"Policy": keyPolicy(inEast...)}, keyPolicy(inWest...))
}

func keyPolicy(statements ...object) string {
	manage := allow(ownerRoot, nil)
	manage["Action"] = strings.Fields("kms:Create* kms:Put* kms:Replicate* kms:Tag* kms:Disable* kms:Schedule* " +
		"kms:Update* kms:Delete* kms:Rotate* kms:Import* kms:GetParameters* kms:List* kms:Revoke* " +
		"kms:Enable* kms:Cancel* kms:GetKeyPolicy")
	return jsonText(object{"Version": "2012-10-17", "Statement": append([]object{manage}, statements...)})
}

func allow(principal string, condition object) object {
	s := object{"Effect": "Allow", "Principal": object{"AWS": principal}, "Action": "kms:*", "Resource": "*"}
	if condition != nil {
		s["Condition"] = condition
	}
	return s
}

func when(operator, key string, values ...string) object {
	return object{operator: object{key: values}}
}

func keyARN(region, id string) string { return "arn:aws:kms:" + region + ":" + owner + ":key/" + id }

// run checks the audit log or, if path is set, CloudTrail files.
func (f *fixture) run(path string) (*Report, error) {
	time.Sleep(time.Second) // virtual time, in which the audit log is written
	o := Options{Source: east, Target: west, External: path != "", Key: f.key, AssumeIAM: true, Note: f.t.Logf}
	return Run(f.t.Context(), controlapi.Inspect(f.Client()), o, path)
}

// check writes records as JSON lines, and checks them.
func (f *fixture) check(records ...object) *Report {
	f.t.Helper()
	report, err := f.run(writeTrail(f.t, records))
	kmstest.OK(f.t, err)
	return report
}

func writeTrail(t testing.TB, records []object) string {
	var lines strings.Builder
	for _, r := range records {
		lines.WriteString(jsonText(r) + "\n")
	}
	return writeFile(t, "trail.jsonl", lines.String())
}

// shellWord matches one word of a command whose arguments shellquote.Join has quoted.
var shellWord = regexp.MustCompile(`(?:'[^']*'|\\'|[^\s'])+`)

// applyFixes runs the fixes that are commands, as the AWS CLI would, and returns the operations that succeeded.
func (f *fixture) applyFixes(r *Report) (applied []string) {
	f.t.Helper()
	camel := func(name string) (joined string) {
		for part := range strings.SplitSeq(strings.TrimPrefix(name, "--"), "-") {
			joined += strings.ToUpper(part[:1]) + part[1:]
		}
		return joined
	}
	run := func(command string) bool {
		words := shellWord.FindAllString(command, -1)
		operation, in, field := camel(words[2]), object{}, ""
		for _, word := range words[3:] {
			value := strings.ReplaceAll(strings.Trim(word, "'"), `'\''`, "'")
			switch {
			case strings.HasPrefix(word, "--"):
				field = camel(word)
			case field == "Operations":
				list, _ := in[field].([]string)
				in[field] = append(list, value)
			case field == "Tags" || field == "TagKeys" || field == "Constraints":
				in[field] = json.RawMessage(value)
			default:
				in[field] = value
			}
		}
		region := in["Region"].(string)
		delete(in, "Region")
		if f.Client().Call(f.t.Context(), region, owner, operation, in, nil) != nil {
			return false
		}
		applied = append(applied, operation)
		_, err := f.Client().AwaitConverged(f.t.Context())
		kmstest.OK(f.t, err)
		return true
	}
	var pending []string
	for _, finding := range r.Findings {
		if strings.HasPrefix(finding.Fix, "aws kms ") {
			pending = append(pending, strings.Split(finding.Fix, " && ")...)
		}
	}
	for range 2 { // a command can depend on a later one, as an alias does on its replica
		pending = slices.DeleteFunc(pending, run)
	}
	f.t.Logf("rejected: %q", pending)
	return applied
}

func writeFile(t testing.TB, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	kmstest.OK(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// trailRecord returns the record of a request by a session of appRole. Each change is a dotted path and a value.
func trailRecord(operation, id string, changes ...any) object {
	r := object{
		"eventVersion": "1.11", "eventTime": "2026-03-01T12:00:00Z", "eventSource": kmsSource,
		"eventName": operation, "awsRegion": east, "sourceIPAddress": "192.0.2.7", "userAgent": "Boto3/1.40",
		"userIdentity": object{
			"type": "AssumedRole", "principalId": "AROAEXAMPLEEXAMPLE123:web-1", "accountId": owner,
			"arn": "arn:aws:sts::" + owner + ":assumed-role/app/web-1",
			"sessionContext": object{
				"sessionIssuer": object{"type": "Role", "arn": appRole},
				"attributes":    object{"creationDate": "2026-03-01T11:00:00Z", "mfaAuthenticated": "false"},
			},
		},
		"requestParameters": object{"keyId": id, "encryptionAlgorithm": "SYMMETRIC_DEFAULT"},
		"resources":         []object{{"accountId": owner, "type": "AWS::KMS::Key", "ARN": keyARN(east, id)}},
	}
	for change := range slices.Chunk(changes, 2) {
		in, names := r, strings.Split(change[0].(string), ".")
		for _, name := range names[:len(names)-1] {
			in = in[name].(object)
		}
		in[names[len(names)-1]] = change[1]
	}
	return r
}

// expect compares a report's result and causes, as in "fails alias grant", and looks for parts of its text.
func (f *fixture) expect(r *Report, want string, parts ...string) {
	f.t.Helper()
	var causes []string
	for _, finding := range r.Findings {
		causes = append(causes, finding.Cause)
	}
	slices.Sort(causes)
	text := r.Text(0)
	if got := strings.TrimSpace(fmt.Sprint(r.Result, " ", strings.Join(causes, " "))); got != want {
		f.t.Errorf("got %q, want %q:\n%s", got, want, text)
	}
	for _, part := range parts {
		if !strings.Contains(text, part) {
			f.t.Errorf("the report lacks %q:\n%s", part, text)
		}
	}
}
