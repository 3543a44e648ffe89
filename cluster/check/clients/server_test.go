package clients_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/gateway/recorder"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/customkey"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

const east, west = "us-east-1", "eu-west-1"

type input = map[string]any

// server is a server in virtual time.
type server struct {
	*bubbletest.Cluster
	t   *testing.T
	key aws.Credentials // signs the requests; the zero value stands for the default account's root user
}

// as returns the server as the root user of an account sees it.
func (s server) as(account string) server {
	s.key = endpoint.DevelopmentKey(account)
	return s
}

// record runs use against a new server, and returns the recording, which ends with a sweep.
func record(t *testing.T, setup setup, use func(server)) (text []byte) {
	setup.regions = []string{east, west}
	synctest.Test(t, func(t *testing.T) {
		s := setup.start(t)
		text = s.recording(func() {
			use(s)
			kmstest.OK(t, s.sweep())
		})
	})
	return text
}

// recording returns what the gateway records while use runs.
func (s server) recording(use func()) []byte {
	file := filepath.Join(s.t.TempDir(), "run.jsonl")
	_, err := recorder.Start(s.t.Context(), s.Client(), file, recorder.DefaultMaxBytes)
	kmstest.OK(s.t, err)
	use()
	_, err = recorder.Stop(s.t.Context(), s.Client())
	kmstest.OK(s.t, err)
	text, err := os.ReadFile(file)
	kmstest.OK(s.t, err)
	return text
}

// sweep leaves time for the round of anti-entropy that a promotion needs. Rounds are at least five seconds apart.
func (s server) sweep() error { return s.sweepWithin(10 * time.Second) }

func (s server) sweepWithin(timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), timeout)
	defer cancel()
	return recorder.Converge(ctx, s.Client())
}

// want sends a request through the gateway, and fails the test unless it has the given error code.
func (s server) want(code, region, operation string, in input, headers ...string) func(path string) string {
	s.t.Helper()
	body, err := json.Marshal(in)
	kmstest.OK(s.t, err)
	addr, key := s.File.Addr(s.File.Port), cmp.Or(s.key, endpoint.DevelopmentKey(""))
	r, err := client.NewSignedRequest(s.t.Context(), addr, region, operation, body, key, headers...)
	kmstest.OK(s.t, err)
	resp, err := s.HTTP.Do(r)
	kmstest.OK(s.t, err)
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	kmstest.OK(s.t, err)
	var out any
	_ = json.Unmarshal(body, &out) // some operations have no output
	if got := endpoint.Text(out, "__type"); got != code {
		s.t.Fatalf("%s %v in %s: got %s, want %q", operation, in, region, body, code)
	}
	return func(path string) string { return endpoint.Text(out, path) }
}

func (s server) ok(region, operation string, in input) func(path string) string {
	s.t.Helper()
	return s.want("", region, operation, in)
}

func (s server) converge() {
	_, err := s.Client().AwaitConverged(s.t.Context())
	kmstest.OK(s.t, err)
}

func (s server) advance(d time.Duration) {
	time.Sleep(time.Millisecond) // without this, the recording cannot tell that the last request came first
	kmstest.OK(s.t, s.AdvanceClock(s.t.Context(), d, func(view.DueEvent) error { return nil }))
	time.Sleep(time.Millisecond) // its mark ends slightly later
}

// bypass sends a write through the admin API, which the gateway does not record.
func (s server) bypass(region, operation string, in input) {
	kmstest.OK(s.t, s.Client().Call(s.t.Context(), region, history.DefaultAccount, operation, in, nil))
}

func (s server) replicate(key string) {
	s.ok(east, "ReplicateKey", input{"KeyId": key, "ReplicaRegion": west})
	s.converge()
}

func (s server) importInput(region, key string) input { return s.materialInput(region, key, 0) }

// materialInput returns the input that imports material number n of a key.
func (s server) materialInput(region, key string, n byte) input {
	in := input{"KeyId": key, "WrappingAlgorithm": "RSAES_OAEP_SHA_256", "WrappingKeySpec": "RSA_2048"}
	out := s.ok(region, "GetParametersForImport", in)
	der, err := base64.StdEncoding.DecodeString(out("PublicKey"))
	kmstest.OK(s.t, err)
	public, err := x509.ParsePKIXPublicKey(der)
	kmstest.OK(s.t, err)
	material := bytes.Repeat([]byte{n}, 32)
	wrapped, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, public.(*rsa.PublicKey), material, nil)
	kmstest.OK(s.t, err)
	return input{
		"KeyId": key, "ImportToken": out("ImportToken"), "EncryptedKeyMaterial": wrapped,
		"ExpirationModel": "KEY_MATERIAL_DOES_NOT_EXPIRE",
	}
}

// splitBrain partitions the Regions, and makes each of them the only member of a key whose primary is in east.
func (s server) splitBrain(key string) {
	kmstest.OK(s.t, s.AddFaults(s.t.Context(), fault.Rule{Kind: fault.Partition, A: east, B: west}))
	_, err := s.ForcePromote(s.t.Context(), client.KeyName{ID: key}, west, true)
	kmstest.OK(s.t, err)
	_, err = s.FenceLost(s.t.Context(), west, operate.FenceOptions{Force: true})
	kmstest.OK(s.t, err)
}

func violations(t *testing.T, text []byte) (found []string) {
	h, err := history.Read(bytes.NewReader(text))
	kmstest.OK(t, err)
	for _, v := range clients.CheckAll(h, clients.Options{}) {
		if !v.OK() {
			found = append(found, v.String())
		}
	}
	return found
}

// exemption returns why a write cannot be lost from a key of the given kind, or "".
func exemption(operation, kind string) string {
	movesKey := operation == "ReplicateKey" || operation == "UpdatePrimaryRegion"
	switch {
	case strings.Contains(operation, "CustomKeyStore"):
		return "it writes a custom key store, not a key"
	case kind == "replica" && operation == "CreateKey":
		return "ReplicateKey creates a replica"
	case kind == "replica" && (movesKey || strings.Contains(operation, "Rotat")):
		return "only the primary accepts it"
	case kind == "single-Region" && movesKey:
		return "only a multi-Region key accepts it"
	}
	return ""
}

// A subject is a key that is ready for one write.
type subject struct {
	region, key, alias, grant string
	write                     input
}

func (s server) prepare(operation, kind, alias string) subject {
	imported := strings.Contains(operation, "Import")
	create := input{"MultiRegion": kind != "single-Region"}
	if imported {
		create["Origin"] = "EXTERNAL"
	}
	if operation == "CreateKey" {
		return subject{region: east, write: create}
	}
	created := s.ok(east, "CreateKey", create)
	x := subject{region: east, key: created("KeyMetadata.KeyId"), alias: alias}
	if imported && kind == "replica" {
		s.ok(east, "ImportKeyMaterial", s.importInput(east, x.key))
	}
	if kind == "replica" || operation == "UpdatePrimaryRegion" {
		s.replicate(x.key)
	}
	if kind == "replica" {
		x.region = west
	}
	with := func(more input) input {
		in := input{"KeyId": x.key}
		maps.Copy(in, more)
		return in
	}
	const root = "arn:aws:iam::000000000000:root"
	grant := with(input{"GranteePrincipal": root, "RetiringPrincipal": root, "Operations": []string{"Encrypt"}})
	tag := with(input{"Tags": []input{{"TagKey": "team", "TagValue": "billing"}}})
	name := input{"AliasName": alias, "TargetKeyId": x.key}
	x.write = with(nil)
	switch operation {
	case "DisableKey", "ScheduleKeyDeletion", "EnableKeyRotation", "RotateKeyOnDemand":
	case "EnableKey":
		s.ok(x.region, "DisableKey", x.write)
	case "CancelKeyDeletion":
		s.ok(x.region, "ScheduleKeyDeletion", x.write)
	case "DisableKeyRotation":
		s.ok(x.region, "EnableKeyRotation", x.write)
	case "UpdateKeyDescription":
		x.write = with(input{"Description": "new"})
	case "PutKeyPolicy":
		statement := `{"Effect":"Allow","Principal":{"AWS":["` + root + `"]},"Action":"kms:*","Resource":"*"}`
		x.write = with(input{"Policy": `{"Statement":[` + statement + `]}`})
	case "TagResource":
		x.write = tag
	case "UntagResource":
		s.ok(x.region, "TagResource", tag)
		x.write = with(input{"TagKeys": []string{"team"}})
	case "CreateGrant":
		x.write = grant
	case "RevokeGrant", "RetireGrant":
		x.grant = s.ok(x.region, "CreateGrant", grant)("GrantId")
		x.write = input{"KeyId": "arn:aws:kms:" + x.region + ":000000000000:key/" + x.key, "GrantId": x.grant}
	case "CreateAlias":
		x.write = name
	case "UpdateAlias":
		other := s.ok(x.region, "CreateKey", input{})("KeyMetadata.KeyId")
		s.ok(x.region, "CreateAlias", input{"AliasName": alias, "TargetKeyId": other})
		x.write = name
	case "DeleteAlias":
		s.ok(x.region, "CreateAlias", name)
		x.write = input{"AliasName": alias}
	case "ReplicateKey":
		x.write = with(input{"ReplicaRegion": west})
	case "UpdatePrimaryRegion":
		x.write = with(input{"PrimaryRegion": west})
	case "ImportKeyMaterial":
		x.write = s.importInput(x.region, x.key)
	case "DeleteImportedKeyMaterial":
		s.ok(x.region, "ImportKeyMaterial", s.importInput(x.region, x.key))
	default:
		s.t.Fatalf("%s writes: prepare a key for it, or give it an exemption", operation)
	}
	return x
}

// TestEveryLostWriteIsFound sends each write of the service model to one of two twin keys. It then
// edits the recording so that the other twin, which later reads show unchanged, acknowledged it.
func TestEveryLostWriteIsFound(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	type loss struct {
		name, operation string
		changed, twin   subject
	}
	var losses []loss
	text := record(t, setup{}, func(s server) {
		for op := range kmsapi.Operations() {
			for _, kind := range []string{"single-Region", "primary", "replica"} {
				if !op.Mutating() || exemption(op.Name, kind) != "" {
					continue
				}
				l := loss{name: op.Name + " " + kind, operation: op.Name}
				l.changed = s.prepare(op.Name, kind, fmt.Sprintf("alias/%d-changed", len(losses)))
				l.twin = s.prepare(op.Name, kind, fmt.Sprintf("alias/%d-twin", len(losses)))
				out := s.ok(l.changed.region, op.Name, l.changed.write)
				if op.Name == "CreateKey" {
					l.changed.key = out("KeyMetadata.KeyId")
					l.twin.key = l.changed.key[:len(l.changed.key)-8] + "00000000"
					s.want(kmsapi.NotFoundException, east, "DescribeKey", input{"KeyId": l.twin.key})
				}
				losses = append(losses, l)
			}
		}
	})
	if found := violations(t, text); found != nil {
		t.Fatalf("the unedited recording is rejected: %s", found)
	}
	for _, l := range losses {
		var pairs []string
		from, to := l.changed, l.twin
		for _, pair := range [][2]string{{from.key, to.key}, {from.alias, to.alias}, {from.grant, to.grant}} {
			if pair[0] != "" {
				pairs = append(pairs, pair[0], pair[1])
			}
		}
		// Keep only the twin's requests, so that the other key's unexplained change is no violation.
		edit := strings.NewReplacer(pairs...)
		var lines []string
		for line := range strings.Lines(string(text)) {
			switch {
			case edit.Replace(line) == line:
				lines = append(lines, line)
			case strings.Contains(line, `"op":"`+l.operation+`"`) && !isSetup(l.operation, l.changed, line):
				lines = append(lines, edit.Replace(line))
			}
		}
		if !hasViolation(parse(t, []byte(strings.Join(lines, "")))) {
			t.Errorf("a lost %s is accepted", l.name)
		}
	}
}

// isSetup reports whether a line of the tested operation only prepared the key, in another Region.
func isSetup(operation string, s subject, line string) bool {
	return operation == "ImportKeyMaterial" && !strings.Contains(line, `"region":"`+s.region+`"`)
}

// TestAwkwardRecordingsPass records correct executions that are easy to take for violations. Where a
// mark is the explanation, the recording must fail without it.
func TestAwkwardRecordingsPass(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	for name, tc := range map[string]struct {
		mark string
		use  func(s server, key string, in input)
	}{
		"names of other resources": {"", func(s server, key string, _ input) {
			for _, name := range []string{"arn:aws:kms:" + east + ":000000000000:key/" + key, "key/" + key} {
				s.want(kmsapi.NotFoundException, west, "DisableKey", input{"KeyId": name})
			}
		}},
		"a list of shared keys": {"", func(s server, _ string, _ input) {
			s.ok(east, "ListKeys", input{})
			s.ok(east, "ListKeys", input{"ResourceOwners": []string{"OTHER_ACCOUNTS_VIA_RAM"}})
		}},
		"retries after another write": {"", func(s server, _ string, in input) {
			for _, id := range []string{"00000000-0000-4000-8000-000000000001", "not a UUID, so applied twice"} {
				s.want("", east, "DisableKey", in, "Amz-Sdk-Invocation-Id", id)
				s.ok(east, "EnableKey", in)
				s.want("", east, "DisableKey", in, "Amz-Sdk-Invocation-Id", id)
				s.ok(east, "DescribeKey", in)
			}
		}},
		"a re-created replica": {history.KindClock, func(s server, key string, in input) {
			s.ok(west, "CreateAlias", input{"AliasName": "alias/a", "TargetKeyId": key})
			s.ok(west, "TagResource", input{"KeyId": key, "Tags": []input{{"TagKey": "a", "TagValue": "1"}}})
			s.ok(west, "ScheduleKeyDeletion", in)
			s.advance(31 * day)
			s.want(kmsapi.NotFoundException, west, "DescribeKey", input{"KeyId": "alias/a"})
			s.replicate(key)
		}},
		"automatic rotation": {history.KindClock, func(s server, _ string, in input) {
			s.ok(east, "EnableKeyRotation", in)
			s.advance(366 * day)
		}},
		"a write through the admin API": {history.KindBypass, func(s server, key string, in input) {
			s.ok(west, "CreateAlias", input{"AliasName": "alias/a", "TargetKeyId": key})
			s.bypass(west, "DisableKey", in)
			s.bypass(west, "DeleteAlias", input{"AliasName": "alias/a"})
			s.ok(west, "DescribeKey", in)
		}},
		"a bypass before the Region's first response": {history.KindBypass, func(s server, _ string, in input) {
			s.bypass(west, "DisableKey", in)
		}},
		"a bypass just before a reset": {history.KindBypass, func(s server, _ string, in input) {
			s.bypass(east, "DisableKey", in)
			s.ok(east, "DescribeKey", in)
			time.Sleep(time.Millisecond)
			kmstest.OK(s.t, s.api().Reset(s.t.Context()))
		}},
		"a bypass just after a reset": {history.KindBypass, func(s server, _ string, _ input) {
			kmstest.OK(s.t, s.api().Reset(s.t.Context()))
			time.Sleep(time.Millisecond)
			key := s.ok(east, "CreateKey", input{})("KeyMetadata.KeyId")
			s.bypass(east, "DisableKey", input{"KeyId": key})
		}},
		"a reset": {history.KindReset, func(s server, _ string, _ input) {
			time.Sleep(time.Millisecond)
			kmstest.OK(s.t, s.api().Reset(s.t.Context()))
			time.Sleep(time.Millisecond)
		}},
		"a restore": {history.KindRecover, func(s server, _ string, in input) {
			kmstest.OK(s.t, s.restore(east, func() { s.ok(east, "DisableKey", in) }))
		}},
		"a ReEncrypt that changes the algorithm": {"", func(s server, _ string, _ input) {
			const sha1, sha256 = "RSAES_OAEP_SHA_1", "RSAES_OAEP_SHA_256"
			spec := input{"KeySpec": "RSA_2048", "KeyUsage": "ENCRYPT_DECRYPT"}
			key := s.ok(east, "CreateKey", spec)("KeyMetadata.KeyId")
			out := s.ok(east, "Encrypt", input{"KeyId": key, "Plaintext": "eA==", "EncryptionAlgorithm": sha1})
			out = s.ok(east, "ReEncrypt", input{
				"CiphertextBlob": out("CiphertextBlob"), "SourceKeyId": key, "SourceEncryptionAlgorithm": sha1,
				"DestinationKeyId": key, "DestinationEncryptionAlgorithm": sha256,
			})
			in := input{"KeyId": key, "CiphertextBlob": out("CiphertextBlob"), "EncryptionAlgorithm": sha1}
			s.want(kmsapi.InvalidCiphertextException, east, "Decrypt", in)
		}},
		"a field that the operation ignores": {"", func(s server, key string, _ input) {
			s.ok(east, "DisableKey", input{"KeyId": key, "DryRun": true})
		}},
		"force-promote": {history.KindForcePromote, func(s server, key string, in input) {
			_, err := s.ForcePromote(s.t.Context(), client.KeyName{ID: key}, west, true)
			kmstest.OK(s.t, err)
			s.ok(west, "RotateKeyOnDemand", in)
		}},
		"a key that is deleted and re-created in a split brain": {"", func(s server, key string, in input) {
			s.splitBrain(key)
			s.ok(east, "RotateKeyOnDemand", in)
			blob := s.ok(east, "Encrypt", input{"KeyId": key, "Plaintext": "eA=="})("CiphertextBlob")
			s.ok(east, "ScheduleKeyDeletion", in)
			s.advance(32 * 24 * time.Hour)
			s.ok(west, "ReplicateKey", input{"KeyId": key, "ReplicaRegion": east})
			kmstest.OK(s.t, s.Heal(s.t.Context(), "", ""))
			s.converge()
			s.want(kmsapi.InvalidCiphertextException, east, "Decrypt", input{"CiphertextBlob": blob})
		}},
		"a key that is restored without its material": {history.KindRecover, func(s server, _ string, _ input) {
			key := s.ok(east, "CreateKey", input{"MultiRegion": true})("KeyMetadata.KeyId")
			kmstest.OK(s.t, s.restore(east, func() {
				s.ok(east, "ScheduleKeyDeletion", input{"KeyId": key})
				s.advance(32 * 24 * time.Hour)
				time.Sleep(5 * time.Second) // for the shredding
			}))
			s.converge()
			s.ok(east, "DescribeKey", input{"KeyId": key})
			s.want(kmsapi.KMSInvalidStateException, east, "Encrypt", input{"KeyId": key, "Plaintext": "eA=="})
		}},
		"imported material that a split brain overrules": {"", func(s server, _ string, _ input) {
			key := s.ok(east, "CreateKey", input{"MultiRegion": true, "Origin": "EXTERNAL"})("KeyMetadata.KeyId")
			s.ok(east, "ImportKeyMaterial", s.importInput(east, key))
			s.replicate(key)
			s.ok(west, "ImportKeyMaterial", s.importInput(west, key))
			importNew := func(region string) {
				in := s.materialInput(region, key, 1)
				in["ImportType"] = "NEW_KEY_MATERIAL"
				s.ok(region, "ImportKeyMaterial", in)
			}
			s.splitBrain(key)
			importNew(east)
			s.ok(east, "RotateKeyOnDemand", input{"KeyId": key})
			blob := s.ok(east, "Encrypt", input{"KeyId": key, "Plaintext": "eA=="})("CiphertextBlob")
			kmstest.OK(s.t, s.Heal(s.t.Context(), "", ""))
			s.converge()
			s.want(kmsapi.InvalidCiphertextException, east, "Decrypt", input{"CiphertextBlob": blob})

			importNew(west)
			s.converge()
			s.ok(east, "ImportKeyMaterial", s.materialInput(east, key, 1))
			s.ok(west, "RotateKeyOnDemand", input{"KeyId": key})
			s.converge()
			s.ok(east, "Decrypt", input{"CiphertextBlob": blob})
		}},
		"a handoff that times out": {"", func(s server, key string, in input) {
			kmstest.OK(s.t, s.AddFaults(s.t.Context(), fault.Rule{Kind: fault.Partition, A: east, B: west}))
			s.ok(east, "UpdatePrimaryRegion", input{"KeyId": key, "PrimaryRegion": west})
			if err := s.sweep(); err == nil || !strings.Contains(err.Error(), "active faults: partition") {
				s.t.Errorf("a sweep during a partition returned %v, want an error that names it", err)
			}
			s.advance(time.Hour)
			s.ok(east, "DescribeKey", in)
			kmstest.OK(s.t, s.Heal(s.t.Context(), "", ""))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			text := record(t, setup{persistent: tc.mark == history.KindRecover}, func(s server) {
				key := s.ok(east, "CreateKey", input{"MultiRegion": true})("KeyMetadata.KeyId")
				s.replicate(key)
				tc.use(s, key, input{"KeyId": key})
			})
			if found := violations(t, text); found != nil {
				t.Errorf("a correct recording has the violations %s:\n%s", found, text)
			}
			unmarked := slices.DeleteFunc(slices.Collect(strings.Lines(string(text))), func(line string) bool {
				return strings.Contains(line, `"kind":"`+tc.mark+`"`)
			})
			if tc.mark != "" && !hasViolation(parse(t, []byte(strings.Join(unmarked, "")))) {
				t.Errorf("the recording passes without its marks of kind %s:\n%s", tc.mark, text)
			}
		})
	}
}

// The sweep reads through the admin API, whose requests no node can forward.
func TestSweepIgnoresClusterLevel(t *testing.T) {
	t.Parallel()
	text := record(t, setup{nodes: 3, level: "flapping"}, func(s server) {
		s.ok(east, "CreateKey", input{"MultiRegion": true})
	})
	mustAccept(t, text)
	if bytes.Contains(text, []byte(kmsapi.UnknownOperationException)) {
		t.Errorf("a read of the sweep failed:\n%s", text)
	}
}

// A key ID that is not in AWS's format stands for a derived one, if the server runs in drop-in mode.
func TestChosenIDsAreAccepted(t *testing.T) {
	t.Parallel()
	tags := []input{{"TagKey": "_custom_id_", "TagValue": "orders"}}
	named := input{"KeyId": "orders"}
	dropIn := setup{dropIn: true, regions: []string{east, west}}
	t.Run("two kinds of key", func(t *testing.T) {
		mustAccept(t, record(t, dropIn, func(s server) {
			s.ok(east, "CreateKey", input{"Tags": tags})
			s.ok(west, "CreateKey", input{"Tags": tags, "MultiRegion": true})
			s.ok(west, "DisableKey", named)
			s.want(kmsapi.DisabledException, west, "DisableKeyRotation", named)
		}))
	})
	t.Run("only lists show the derived ID", func(t *testing.T) {
		var text []byte
		synctest.Test(t, func(t *testing.T) {
			s := dropIn.start(t)
			s.ok(east, "CreateKey", input{"Tags": tags})
			text = s.recording(func() {
				s.ok(east, "CreateAlias", input{"AliasName": "alias/a", "TargetKeyId": "orders"})
				s.ok(east, "ListAliases", input{})
				s.ok(east, "ListKeys", input{})
			})
		})
		mustAccept(t, text)
	})
	for earlier := range 3 {
		t.Run(fmt.Sprintf("two primaries, %d of them older than the recording", earlier), func(t *testing.T) {
			var text []byte
			synctest.Test(t, func(t *testing.T) {
				s := dropIn.start(t)
				create := func(regions []string) {
					for _, region := range regions {
						s.ok(region, "CreateKey", input{"Tags": tags, "MultiRegion": true})
					}
				}
				create(dropIn.regions[:earlier])
				text = s.recording(func() {
					create(dropIn.regions[earlier:])
					s.ok(west, "DescribeKey", named)
					kmstest.OK(t, s.sweep())
				})
			})
			mustAccept(t, text)
		})
	}
	t.Run("without drop-in mode", func(t *testing.T) {
		derived := customkey.ID("orders", false)
		seed := filepath.Join(t.TempDir(), "keys.yaml")
		kmstest.OK(t, os.WriteFile(seed, []byte("keys: [{keyId: "+derived+"}]"), 0o600))
		mustAccept(t, record(t, setup{flags: []string{"--seed-file", seed}}, func(s server) {
			s.ok(east, "DescribeKey", input{"KeyId": derived})
			s.want(kmsapi.NotFoundException, east, "DescribeKey", named)
		}))
	})
}
