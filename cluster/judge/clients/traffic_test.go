package clients_test

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/endpoint"
	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// This file generates random KMS requests, many of which are mistakes: they name the wrong Region,
// account or kind of key. It ignores the responses, except to learn the names that later requests use.

const otherAccount = "222222222222"

var levels = []string{"default", "eventual", "session", "bounded=50", "strong", "flapping"}

type dice struct{ *mathrand.Rand }

func (d dice) chance(p float64) bool { return d.Float64() < p }
func (d dice) fork() dice            { return dice{mathrand.New(mathrand.NewPCG(d.Uint64(), 0))} }

func oneOf[T any](d dice, values ...T) T { return values[d.IntN(len(values))] }

// traffic holds what the clients of one server know.
type traffic struct {
	server
	regions    []string
	operations []string // a name may be repeated to give it weight
	levels     []string // those that requests name; "" is the cluster's

	mu      sync.Mutex
	keys    []*knownKey
	outputs map[string][]string // recent values of response fields, by key ID and field
	tokens  map[string]string   // the latest session token, by Region
}

type knownKey struct{ id, account, usage, primary string }

// operationGroups are the operations that a trial enables together.
var operationGroups = [][]string{
	{"DisableKey", "EnableKey", "EnableKey", "UpdateKeyDescription"},
	{"ScheduleKeyDeletion", "CancelKeyDeletion", "EnableKey"},
	{"ReplicateKey", "UpdatePrimaryRegion", "UpdatePrimaryRegion"},
	{"RotateKeyOnDemand", "ListKeyRotations", "GetKeyRotationStatus", "GenerateDataKey"},
	{"EnableKeyRotation", "DisableKeyRotation", "GetKeyRotationStatus", "ListKeyRotations"},
	{"CreateAlias", "UpdateAlias", "DeleteAlias", "ListAliases"},
	{"CreateGrant", "CreateGrant", "RevokeGrant", "RetireGrant", "ListGrants", "ListRetirableGrants"},
	{"TagResource", "UntagResource", "ListResourceTags"},
	{"PutKeyPolicy", "GetKeyPolicy", "ListKeyPolicies"},
	{"ImportKeyMaterial", "ImportKeyMaterial", "DeleteImportedKeyMaterial", "RotateKeyOnDemand"},
	{"Encrypt", "Decrypt", "ReEncrypt", "GenerateDataKeyWithoutPlaintext", "GetPublicKey"},
	{"CreateKey", "ListKeys"},
}

// A call is one KMS request.
type call struct {
	account, region, operation string
	in                         input
	headers                    []string
}

// send sends a request through the gateway, and returns its output, which is nil after a failure.
// retry reports whether an SDK would try again.
func (x *traffic) send(c call) (out any, retry bool) {
	ctx, cancel := context.WithTimeout(x.t.Context(), 10*time.Second)
	defer cancel()
	body, err := json.Marshal(c.in)
	kmstest.OK(x.t, err)
	addr, key := x.File.Addr(x.File.Port), client.DevelopmentKey(c.account)
	r, err := client.NewSignedRequest(ctx, addr, c.region, c.operation, body, key, c.headers...)
	kmstest.OK(x.t, err)
	resp, err := x.HTTP.Do(r)
	if err != nil {
		return nil, true
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != 200 {
		return nil, resp.StatusCode != 400
	}
	_ = json.Unmarshal(body, &out) // some operations have no output
	x.mu.Lock()
	defer x.mu.Unlock()
	x.tokens[c.region] = resp.Header.Get("X-Meridian-Session")
	return out, false
}

// request sends a random request, and retries it as an SDK does.
func (x *traffic) request(d dice) {
	c, k := x.randomCall(d, oneOf(d, x.operations...))
	level := oneOf(d, x.levels...)
	c.headers = []string{"Amz-Sdk-Invocation-Id", uuid.NewString(), "X-Meridian-Consistency", level}
	if level == "session" || x.File.Consistency == "session" {
		x.mu.Lock()
		c.headers = append(c.headers, "X-Meridian-Session", x.tokens[c.region])
		x.mu.Unlock()
	}
	out, retry := x.send(c)
	if retry && d.chance(0.7) {
		time.Sleep(oneOf(d, 0, 100*time.Millisecond, 2*time.Second))
		out, _ = x.send(c)
	}
	x.learn(c, k, out)
}

// createKey creates a key, and usually gives it material and a replica.
func (x *traffic) createKey(d dice) {
	c, _ := x.randomCall(d, "CreateKey")
	out, _ := x.send(c)
	k := x.learn(c, knownKey{}, out)
	if k == nil {
		return
	}
	c.in = input{"KeyId": k.id}
	if endpoint.Text(out, "KeyMetadata.Origin") == "EXTERNAL" && d.chance(0.8) {
		c.operation = "ImportKeyMaterial"
		x.addMaterial(d, &c, k.id, 0)
		x.send(c)
	}
	for _, region := range x.regions {
		if region != c.region && strings.HasPrefix(k.id, "mrk-") && d.chance(0.7) {
			x.send(call{k.account, c.region, "ReplicateKey", input{"KeyId": k.id, "ReplicaRegion": region}, nil})
		}
	}
}

// learn notes the names in a response. It returns the key that the request created, or nil.
func (x *traffic) learn(c call, k knownKey, out any) *knownKey {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, field := range []string{"CiphertextBlob", "Signature", "Mac", "GrantId", "GrantToken", "KeyMaterialId"} {
		if value := endpoint.Text(out, field); value != "" {
			x.outputs[k.id+field] = append(x.outputs[k.id+field], value)
		}
	}
	id := endpoint.Text(out, "KeyMetadata.KeyId")
	primary := endpoint.Text(out, "KeyMetadata.MultiRegionConfiguration.PrimaryKey.Region")
	for _, known := range x.keys {
		if known.id == id && primary != "" {
			known.primary = primary
		}
	}
	if c.operation != "CreateKey" || id == "" {
		return nil
	}
	created := knownKey{id, c.account, endpoint.Text(out, "KeyMetadata.KeyUsage"), c.region}
	x.keys = append(x.keys, new(created))
	return &created
}

// key returns one of the latest keys.
func (x *traffic) key(d dice) knownKey {
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.keys) == 0 {
		return knownKey{"mrk-00000000000000000000000000000000", history.DefaultAccount, "", east}
	}
	return *oneOf(d, x.keys[max(0, len(x.keys)-3):]...)
}

// output returns a value that the key has returned in a response field, or else a made-up one.
func (x *traffic) output(d dice, k knownKey, field string) string {
	x.mu.Lock()
	defer x.mu.Unlock()
	values := x.outputs[k.id+field]
	if len(values) == 0 {
		return strings.Repeat("a", 64)
	}
	return oneOf(d, values[max(0, len(values)-3):]...)
}

func (x *traffic) randomCall(d dice, operation string) (call, knownKey) {
	k := x.key(d)
	c := call{account: k.account, region: k.primary, operation: operationFor(k, operation)}
	if d.chance(0.5) {
		c.region = oneOf(d, x.regions...)
	}
	name := k.id
	if d.chance(0.15) {
		c.account = oneOf(d, history.DefaultAccount, otherAccount)
		name = fmt.Sprintf("arn:aws:kms:%s:%s:key/%s", oneOf(d, c.region, c.region, east), k.account, k.id)
	}
	alias := fmt.Sprint("alias/", d.IntN(2))
	op, _ := kmsapi.Lookup(c.operation)
	if (op.Kind == kmsapi.DataPlane || c.operation == "DescribeKey") && d.chance(0.2) {
		name = oneOf(d, alias, alias, fmt.Sprintf("arn:aws:kms:%s:%s:%s", c.region, k.account, alias))
	}
	c.in = input{"KeyId": name}
	switch {
	case strings.HasSuffix(c.operation, "Alias"):
		c.in = input{"AliasName": alias, "TargetKeyId": name}
	case op.Kind == kmsapi.DataPlane:
		x.addCryptography(d, &c, k)
	case strings.HasPrefix(c.operation, "List"):
		x.addListing(d, &c, k)
	default:
		x.addChange(d, &c, k)
	}
	return c, k
}

// operationFor returns the operation that corresponds to Encrypt or Decrypt for the key's usage.
func operationFor(k knownKey, operation string) string {
	switch k.usage + " " + operation {
	case "SIGN_VERIFY Encrypt":
		return "Sign"
	case "SIGN_VERIFY Decrypt":
		return "Verify"
	case "GENERATE_VERIFY_MAC Encrypt":
		return "GenerateMac"
	case "GENERATE_VERIFY_MAC Decrypt":
		return "VerifyMac"
	}
	return operation
}

func (x *traffic) addCryptography(d dice, c *call, k knownKey) {
	in := c.in
	if d.chance(0.05) {
		in["DryRun"] = true
	}
	if d.chance(0.1) {
		in["EncryptionContext"] = input{"a": "b"}
	}
	switch c.operation {
	case "Encrypt":
		in["Plaintext"] = fmt.Append(nil, d.Int())
	case "GenerateDataKey", "GenerateDataKeyWithoutPlaintext":
		in["KeySpec"] = "AES_256"
	case "Decrypt", "ReEncrypt":
		in["CiphertextBlob"] = x.output(d, k, "CiphertextBlob")
		if c.operation == "ReEncrypt" {
			in["DestinationKeyId"] = in["KeyId"]
		}
		if c.operation == "ReEncrypt" || d.chance(0.6) {
			delete(in, "KeyId")
		}
	case "Sign", "Verify":
		in["Message"] = []byte("m")
		in["SigningAlgorithm"] = "ECDSA_SHA_256"
	case "GenerateMac", "VerifyMac":
		in["Message"] = []byte("m")
		in["MacAlgorithm"] = "HMAC_SHA_256"
	}
	switch c.operation {
	case "Verify":
		in["Signature"] = x.output(d, k, "Signature")
	case "VerifyMac":
		in["Mac"] = x.output(d, k, "Mac")
	}
}

func (x *traffic) addListing(d dice, c *call, k knownKey) {
	switch {
	case c.operation == "ListRetirableGrants":
		c.in = input{"RetiringPrincipal": rootOf(k.account)}
	case c.operation == "ListKeys" || (c.operation == "ListAliases" && d.chance(0.5)):
		c.in = input{}
	case c.operation == "ListKeyRotations" && d.chance(0.3):
		c.in["IncludeKeyMaterial"] = "ALL_KEY_MATERIAL"
	case c.operation == "ListGrants" && d.chance(0.2):
		c.in["GrantId"] = x.output(d, k, "GrantId")
	case c.operation == "ListGrants" && d.chance(0.3):
		c.in["GranteePrincipal"] = randomGrantee(d)
	}
	if !d.chance(0.2) {
		return
	}
	c.in["Limit"] = 1
	for range 4 {
		page, _ := x.send(*c)
		marker := endpoint.Text(page, "NextMarker")
		if marker == "" {
			return
		}
		c.in["Marker"] = marker
		time.Sleep(oneOf(d, 0, time.Millisecond))
	}
}

func randomGrantee(d dice) string {
	return oneOf(d, rootOf(otherAccount), otherAccount, "arn:aws:iam::"+otherAccount+":role/app")
}

func rootOf(account string) string { return "arn:aws:iam::" + account + ":root" }

func (x *traffic) addChange(d dice, c *call, k knownKey) {
	in := c.in
	switch c.operation {
	case "CreateKey", "ReplicateKey":
		x.addCreation(d, c)
	case "UpdatePrimaryRegion":
		in["PrimaryRegion"] = oneOf(d, x.regions...)
	case "UpdateKeyDescription":
		in["Description"] = oneOf(d, "", fmt.Sprint(d.IntN(100)))
	case "ScheduleKeyDeletion":
		in["PendingWindowInDays"] = oneOf(d, 7, 7, 30)
	case "EnableKeyRotation":
		if d.chance(0.7) {
			in["RotationPeriodInDays"] = oneOf(d, 90, 200)
		}
	case "TagResource":
		in["Tags"] = randomTags(d)
	case "UntagResource":
		in["TagKeys"] = []string{oneOf(d, "a", "b")}
	case "PutKeyPolicy":
		addPolicy(d, c)
	case "CreateGrant":
		in["GranteePrincipal"] = randomGrantee(d)
		in["RetiringPrincipal"] = rootOf(k.account)
		in["Operations"] = []string{"Encrypt", "Decrypt", "DescribeKey"}
		if d.chance(0.3) {
			in["Name"] = "named"
		}
	case "RevokeGrant":
		in["GrantId"] = x.output(d, k, "GrantId")
	case "RetireGrant":
		keyARN := fmt.Sprintf("arn:aws:kms:%s:%s:key/%s", c.region, k.account, k.id)
		byID := input{"KeyId": keyARN, "GrantId": x.output(d, k, "GrantId")}
		c.in = oneOf(d, byID, input{"GrantToken": x.output(d, k, "GrantToken")})
	case "ImportKeyMaterial":
		x.addMaterial(d, c, k.id, oneOf(d, 0, 0, 1, 1, 2))
	case "DeleteImportedKeyMaterial":
		if d.chance(0.5) {
			in["KeyMaterialId"] = x.output(d, k, "KeyMaterialId")
		}
	}
}

func (x *traffic) addCreation(d dice, c *call) {
	if c.operation == "ReplicateKey" {
		c.in["ReplicaRegion"] = oneOf(d, x.regions...)
	} else {
		c.in = oneOf(
			d,
			input{}, input{}, input{}, input{"Origin": "EXTERNAL"}, input{"Origin": "EXTERNAL"},
			input{"KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC"},
			input{"KeySpec": "ECC_NIST_P256", "KeyUsage": "SIGN_VERIFY"},
		)
		c.in["MultiRegion"] = d.chance(0.75)
	}
	if d.chance(0.3) {
		c.in["Description"] = fmt.Sprint(d.IntN(100))
		c.in["Tags"] = randomTags(d)
		addPolicy(d, c)
	}
}

func randomTags(d dice) []input {
	return []input{{"TagKey": oneOf(d, "a", "b"), "TagValue": oneOf(d, "", fmt.Sprint(d.IntN(100)))}}
}

// addPolicy adds a policy that allows one or both accounts everything but one operation. Some have a condition.
func addPolicy(d dice, c *call) {
	const format = `{"Version":"2012-10-17","Statement":[` +
		`{"Sid":"s%d","Effect":"Allow","Principal":{"AWS":[%q,%q]},"Action":"kms:*","Resource":"*"},` +
		`{"Effect":"Deny","Principal":"*","Action":"kms:%s","Resource":"*"%s}]}`
	denied := oneOf(d, "Sign", "Sign", "Encrypt", "DescribeKey", "UpdatePrimaryRegion", "reencrypt*", "De?rypt")
	second := oneOf(d, rootOf(history.DefaultAccount), rootOf(otherAccount), otherAccount)
	condition := oneOf(d, "", "", "", `,"Condition":{"StringEquals":{"kms:EncryptionContext:a":"b"}}`)
	c.in["Policy"] = fmt.Sprintf(format, d.IntN(100), rootOf(c.account), second, denied, condition)
}

// addMaterial adds the parameters that import material number n of a key.
func (x *traffic) addMaterial(d dice, c *call, key string, n int) {
	in := input{"KeyId": key, "WrappingAlgorithm": "RSAES_OAEP_SHA_256", "WrappingKeySpec": "RSA_2048"}
	out, _ := x.send(call{c.account, c.region, "GetParametersForImport", in, nil})
	if out == nil {
		c.operation = "DescribeKey"
		return
	}
	der, err := base64.StdEncoding.DecodeString(endpoint.Text(out, "PublicKey"))
	kmstest.OK(x.t, err)
	public, err := x509.ParsePKIXPublicKey(der)
	kmstest.OK(x.t, err)
	material := sha256.Sum256(fmt.Append(nil, key, n))
	wrapped, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, public.(*rsa.PublicKey), material[:], nil)
	kmstest.OK(x.t, err)
	c.in["EncryptedKeyMaterial"] = wrapped
	c.in["ImportToken"] = endpoint.Text(out, "ImportToken")
	c.in["ExpirationModel"] = "KEY_MATERIAL_DOES_NOT_EXPIRE"
	if n > 0 && d.chance(0.6) {
		c.in["ImportType"] = "NEW_KEY_MATERIAL"
	}
	if d.chance(0.3) {
		var regionTime float64 // the parameters are valid for a day
		_, _ = fmt.Sscan(endpoint.Text(out, "ParametersValidTo"), &regionTime)
		regionTime -= day.Seconds()
		c.in["ExpirationModel"] = "KEY_MATERIAL_EXPIRES"
		c.in["ValidTo"] = regionTime + oneOf(d, 3*time.Second, 30*time.Minute, 20*day).Seconds()
	}
}

const day = 24 * time.Hour
