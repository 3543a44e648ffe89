package region_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	mathrand "math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/attestation"
	"github.com/meridian-kms/meridian/keyengine/attestation/attestationtest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// canary prefixes all symmetric key material in a hostile fixture, so that tests can detect leaks.
const canary = "\x9f planted here!\xf1"

// hostile is a fixture for malformed-input tests: a Region behind the full HTTP, SigV4 and JSON
// stack. Its responses and logs are scanned for leaked secrets.
type hostile struct {
	*fixture
	handler   http.Handler
	leaks     *leakDetector
	resources map[string]string
	// document is an attestation document that the Region trusts.
	document []byte
	seen     map[*shape][]json.RawMessage // cache of generated invalid values
	reported map[string]bool              // failures already reported, to avoid duplicates
}

func newHostile(t testing.TB, region string) *hostile {
	h := &hostile{leaks: &leakDetector{}, resources: map[string]string{}, reported: map[string]bool{}, seen: map[*shape][]json.RawMessage{}}
	logger := slog.New(slog.NewJSONHandler(h.leaks, &slog.HandlerOptions{Level: slog.LevelDebug}))
	partition := arn.PartitionOf(region)
	regions := []string{region, "eu-west-1"}
	if partition == "aws-cn" {
		regions = []string{region, "cn-northwest-1"}
	}
	open := newFakeBackend()
	open.secret = "" // accept any credential
	h.fixture = newFixtureWith(t, fixtureConfig{
		place: keyengine.Place{Partition: partition, Region: region}, regions: regions, logger: logger, generate: generateWithCanary, managers: open,
		supportedLevel: func(context.Context) (uint32, error) { return keyengine.FeatureLevel, nil },
	})
	authority := attestationtest.NewAuthority(time.Now())
	roots, err := attestation.ParseRoots(authority.Root())
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range h.nodes {
		n.Attestation = roots
	}
	h.document = authority.Document(attestationtest.NewEnclave(), time.Now())
	h.lead(0)
	node := h.nodes[0]
	node.RaiseLevel(t.Context())
	h.handler = awsjson.New(awsjson.Config{
		Verifier: &sigv4.Verifier{
			Credentials: sigv4.Development(partition), Now: time.Now, Regions: func(r string) bool { return r == region },
		},
		Dispatch: node.Dispatch, RequestID: uuid.NewString, Node: region + "/1", Log: logger,
	})
	return h
}

// generateWithCanary generates key material that, for symmetric and HMAC specs, starts with canary.
func generateWithCanary(spec string) (primitive.Material, error) {
	random := io.Reader(rand.Reader)
	if spec == "SYMMETRIC_DEFAULT" || strings.HasPrefix(spec, "HMAC_") {
		random = io.MultiReader(strings.NewReader(canary), rand.Reader)
	}
	return builtin.Set().Generate(spec, random)
}

// leakDetector is a log sink that counts all lines and those that contain a secret.
type leakDetector struct{ secrets, lines atomic.Int64 }

// Write implements io.Writer.
func (d *leakDetector) Write(line []byte) (int, error) {
	d.lines.Add(1)
	if shown := secretIn(line); shown != "" {
		d.secrets.Add(1)
	}
	return len(line), nil
}

// secretForms lists the strings that indicate a leak: canary in common encodings, and the custom
// key store credentials.
var secretForms = func() (forms []string) {
	forms = append(forms, "a password of kmsuser", xksSecret, canary, hex.EncodeToString([]byte(canary)), strings.ToUpper(hex.EncodeToString([]byte(canary))))
	quoted, _ := json.Marshal(canary)
	forms = append(forms, string(quoted[1:len(quoted)-1]), strings.Trim(fmt.Sprint([]byte(canary)), "[]"))
	for shift := range 3 {
		encoded := base64.StdEncoding.EncodeToString(append(make([]byte, shift), canary...))
		forms = append(forms, encoded[4:len(encoded)-4]) // trim the base64 groups that depend on neighboring bytes
	}
	return forms
}()

func secretIn(text []byte) string {
	for _, form := range secretForms {
		if bytes.Contains(text, []byte(form)) {
			return form
		}
	}
	return ""
}

// sign returns a request signed as the account's root user.
func (h *hostile) sign(operation string, body []byte) *http.Request {
	r := httptest.NewRequest(http.MethodPost, "http://kms/", bytes.NewReader(body))
	r.Header.Set("Content-Type", awsjson.ContentType)
	r.Header.Set("X-Amz-Target", "TrentService."+operation)
	h.addSignature(r, body)
	return r
}

// addSignature signs r's current headers and body as the account's root user.
func (h *hostile) addSignature(r *http.Request, body []byte) {
	h.addSignatureAs(r, body, aws.Credentials{AccessKeyID: "test", SecretAccessKey: "test"})
}

// addSignatureAs signs r with the given credentials.
func (h *hostile) addSignatureAs(r *http.Request, body []byte, caller aws.Credentials) {
	sum := sha256.Sum256(body)
	region := h.nodes[0].Place.Region
	err := v4.NewSigner().SignHTTP(context.Background(), caller, r, hex.EncodeToString(sum[:]), "kms", region, time.Now())
	if err != nil {
		panic(err)
	}
}

type response struct {
	status int
	code   string // API error code; empty on success
	body   []byte
}

// send sends a signed request. Like an SDK, it retries the transient errors that a read barrier can
// return on a loaded machine.
func (h *hostile) send(operation string, body []byte) (a response) {
	for range 20 {
		a = h.exchange(h.sign(operation, body))
		if a.code != kmsapi.KMSInternalException || bytes.Contains(a.body, []byte("internal failure")) {
			break
		}
	}
	return a
}

func (h *hostile) exchange(r *http.Request) response {
	w := httptest.NewRecorder()
	h.handler.ServeHTTP(w, r)
	a := response{status: w.Code, body: w.Body.Bytes()}
	if w.Code != http.StatusOK {
		var apiErr struct {
			Type string `json:"__type"`
		}
		if json.Unmarshal(a.body, &apiErr) == nil {
			a.code = apiErr.Type
		}
	}
	return a
}

// commonErrors are the error codes that any operation may return without declaring them.
var commonErrors = []string{
	kmsapi.AccessDeniedException, kmsapi.SerializationException, kmsapi.ThrottlingException, kmsapi.ValidationException,
}

// undeclared reports whether Meridian deliberately returns an error code that the service model
// does not declare for the operation. keyengine/DESIGN.md gives the reasons.
func undeclared(operation, code string) bool {
	switch code {
	case kmsapi.InvalidArnException: // any operation, when given an alias ARN instead of a key ARN
		return true
	case kmsapi.NotAuthorizedException: // for the reserved alias/aws/ prefix
		return strings.HasSuffix(operation, "Alias")
	case kmsapi.InvalidGrantTokenException:
		return operation == "DescribeKey"
	case kmsapi.InvalidMarkerException:
		return operation == "ListKeyPolicies"
	}
	return false
}

// check describes what is wrong with a response, or returns "" if it is acceptable.
func (h *hostile) check(op *kmsapi.Operation, r response) string {
	switch {
	case secretIn(r.body) != "":
		return "response leaks a secret"
	case h.leaks.secrets.Load() > 0:
		return "log leaks a secret"
	case r.status == http.StatusOK:
		if len(r.body) > 0 && !json.Valid(r.body) {
			return "response is not valid JSON"
		}
		return ""
	case r.status >= http.StatusInternalServerError:
		return "server error"
	case r.status != http.StatusBadRequest:
		return "unexpected HTTP status"
	case r.code == "":
		return "an error without a type"
	case len(r.body) > 8192:
		return "an error of more than 8 KiB"
	case slices.Contains(op.Errors, r.code), slices.Contains(commonErrors, r.code), undeclared(op.Name, r.code):
		return ""
	}
	return "an error that the operation does not declare"
}

// try sends one request body and fails the test if the response is unacceptable.
func (h *hostile) try(t testing.TB, op *kmsapi.Operation, name string, body []byte) response {
	t.Helper()
	a := h.send(op.Name, body)
	if wrong := h.check(op, a); wrong != "" && !h.reported[op.Name+wrong+a.code] {
		h.reported[op.Name+wrong+a.code] = true
		t.Errorf("%s, %s: %s: %d %s\nrequest: %s", op.Name, name, wrong, a.status, truncate(a.body), truncate(body))
	}
	return a
}

func truncate(b []byte) string {
	if len(b) > 300 {
		return fmt.Sprintf("%.300q…(%d bytes)", b, len(b))
	}
	return fmt.Sprintf("%q", b)
}

// buildBody returns a JSON request body with the fields in good, overridden by those in instead.
func buildBody(good map[string]any, overrides map[string]json.RawMessage) []byte {
	var b bytes.Buffer
	b.WriteByte('{')
	member := func(name string, value []byte) {
		if b.Len() > 1 {
			b.WriteByte(',')
		}
		fmt.Fprintf(&b, "%q:%s", name, value)
	}
	for name, value := range good {
		if overrides[name] != nil {
			continue
		}
		text, err := json.Marshal(value)
		if err != nil {
			panic(err)
		}
		member(name, text)
	}
	for name, value := range overrides {
		member(name, value)
	}
	b.WriteByte('}')
	return b.Bytes()
}

// TestHostileFields sets each field of each operation to every invalid value in turn. No response
// may be a server error, use an undeclared error code or leak a secret.
func TestHostileFields(t *testing.T) {
	sizetest.Slow(t)
	h := newHostile(t, "us-east-1")
	model := readModel(t)
	sent, done := 0, map[string]bool{}
	for op := range kmsapi.Operations() {
		if a := h.try(t, op, "valid request", buildBody(h.validFields(op.Name), nil)); a.status == http.StatusOK {
			done[op.Name] = true
		} else if op.Name != "UpdatePrimaryRegion" { // needs a completed replica, which this fixture cannot create
			t.Errorf("valid %s request failed: %s", op.Name, a.body)
		}
		h.resetAfter(op)
		for _, good := range h.validVariants(op.Name) {
			for name, shape := range model.fields(op.Name) {
				for _, value := range h.values(model, shape, 0) {
					a := h.try(t, op, name, buildBody(good(), map[string]json.RawMessage{name: value}))
					if sent++; a.status == http.StatusOK {
						h.resetAfter(op)
					}
				}
			}
		}
	}
	t.Logf("%d bodies, %d operations that work, %d log lines", sent, len(done), h.leaks.lines.Load())
	if h.leaks.lines.Load() == 0 {
		t.Error("nothing was logged: this test would not see a secret in a log")
	}
}

// TestHostileMixtures sets several random fields at once to invalid values. If MERIDIAN_TEST_SIZE is
// a duration, the test uses a random seed and runs for that long.
func TestHostileMixtures(t *testing.T) {
	sizetest.Slow(t)
	const least = 500
	seed, end := uint64(1), time.Now()
	if length := sizetest.Duration(t, 0); length > 0 {
		seed, end = mathrand.Uint64(), end.Add(length)
	}
	source := mathrand.New(mathrand.NewPCG(seed, 0))
	h := newHostile(t, []string{"us-east-1", "cn-north-1"}[source.IntN(2)])
	model := readModel(t)
	ops := slices.Collect(kmsapi.Operations())
	sent := 0
	for ; (sent < least || time.Now().Before(end)) && !t.Failed(); sent++ {
		op := ops[source.IntN(len(ops))]
		overrides := map[string]json.RawMessage{}
		for name, shape := range model.fields(op.Name) {
			if source.IntN(3) == 0 {
				overrides[name] = h.randomValue(source, model, shape)
			}
		}
		body := buildBody(h.validFields(op.Name), overrides)
		if source.IntN(8) == 0 {
			body = scramble(source, body)
		}
		if a := h.try(t, op, fmt.Sprintf("seed %d", seed), body); a.status == http.StatusOK {
			h.resetAfter(op)
		}
	}
	t.Logf("seed %d, %d bodies", seed, sent)
}

// scramble returns a copy of b with random bytes flipped, dropped or duplicated.
func scramble(source *mathrand.Rand, b []byte) []byte {
	b = bytes.Clone(b)
	for range 1 + source.IntN(4) {
		i := source.IntN(len(b))
		switch source.IntN(3) {
		case 0:
			b[i] ^= 1 << source.IntN(8)
		case 1:
			b = append(b[:i:i], b[min(len(b), i+1+source.IntN(8)):]...)
		case 2:
			b = append(b[:i:i], append(bytes.Clone(b[i:min(len(b), i+20)]), b[i:]...)...)
		}
		if len(b) == 0 {
			return []byte("{")
		}
	}
	return b
}

// TestLeakDetection checks that secretIn recognizes leaked key material in each encoding.
func TestLeakDetection(t *testing.T) {
	m, err := generateWithCanary("HMAC_512")
	if err != nil || !strings.HasPrefix(string(m.Bytes()), canary) {
		t.Fatalf("key material lacks the canary: %v", err)
	}
	for shift := range 4 {
		key := append(make([]byte, shift), m.Bytes()...)
		asJSON, err := json.Marshal(map[string]any{"Plaintext": key, "text": string(key)})
		if err != nil {
			t.Fatal(err)
		}
		for _, text := range []string{string(asJSON), fmt.Sprintf("%x", key), fmt.Sprintf("%v", key), fmt.Sprintf("%X", key)} {
			if secretIn([]byte(text)) == "" {
				t.Errorf("leak not detected: %s", text)
			}
		}
	}
	if secretIn([]byte(base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{0}, 100)))) != "" {
		t.Error("zero bytes were reported as a secret")
	}
}

// FuzzRequest sends arbitrary bodies, consistency headers and session headers to every operation.
func FuzzRequest(f *testing.F) {
	h := newHostile(f, "us-east-1")
	ops := slices.Collect(kmsapi.Operations())
	for i, op := range ops {
		f.Add(uint8(i), buildBody(h.validFields(op.Name), nil), "", "")
	}
	f.Add(uint8(0), []byte(`{}`), "bounded=9999999999999999999", "us-east-1/1/2")
	f.Fuzz(func(t *testing.T, n uint8, body []byte, consistency, session string) {
		op := ops[int(n)%len(ops)]
		r := h.sign(op.Name, body)
		if consistency != "" {
			r.Header.Set(awsjson.ConsistencyHeader, consistency)
		}
		if session != "" {
			r.Header.Set(awsjson.SessionHeader, session)
		}
		a := h.exchange(r)
		if wrong := h.check(op, a); wrong != "" && a.code != kmsapi.KMSInternalException && a.status != http.StatusServiceUnavailable {
			t.Errorf("%s: unacceptable response (%s): %d %s", op.Name, wrong, a.status, truncate(a.body))
		}
		if bytes.Contains(a.body, []byte("internal failure")) {
			t.Errorf("%s caused an internal failure: %s", op.Name, a.body)
		}
	})
}
