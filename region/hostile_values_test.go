package region_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	mathrand "math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// model is the part of the AWS service model needed to generate invalid values.
type model struct {
	Operations map[string]struct {
		Input struct{ Shape string }
	}
	Shapes map[string]*shape
}

type shape struct {
	Type     string
	Min, Max *int
	Enum     []string
	Members  map[string]struct{ Shape string }
	Member   struct{ Shape string }
}

func readModel(t testing.TB) *model {
	text, err := os.ReadFile("../keyengine/kmsapi/model.json")
	if err != nil {
		t.Fatal(err)
	}
	m := new(model)
	if err := json.Unmarshal(text, m); err != nil {
		t.Fatal(err)
	}
	return m
}

// fields yields an operation's input fields, sorted by name.
func (m *model) fields(operation string) iter.Seq2[string, *shape] {
	return m.of(m.Shapes[m.Operations[operation].Input.Shape])
}

func (m *model) of(s *shape) iter.Seq2[string, *shape] {
	return func(yield func(string, *shape) bool) {
		for _, name := range slices.Sorted(maps.Keys(s.Members)) {
			if !yield(name, m.Shapes[s.Members[name].Shape]) {
				return
			}
		}
	}
}

func toJSON(v any) json.RawMessage {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return b
}

// wrongTypes returns values of every JSON type, and malformed JSON.
func wrongTypes() []json.RawMessage {
	var all []json.RawMessage
	for _, s := range []string{
		`null`, `true`, `0`, `-1`, `1.5`, `1e400`, `-0`, `1e2`, `""`, `"x"`, `[]`, `[null]`, `[[]]`, `{}`, `{"a":null}`, `{"":{}}`, `NaN`, `Infinity`, `undefined`,
		`"`, `{`, `[`, `'a'`, `01`, `.5`, `1.`, "\"\x01\"", "\"\xff\xfe\"", `"\ud800"`, `"\u0000"`, `99999999999999999999999999`,
		strings.Repeat("[", 20_000) + strings.Repeat("]", 20_000),
		strings.Repeat(`{"a":`, 20_000) + "1" + strings.Repeat("}", 20_000),
	} {
		all = append(all, json.RawMessage(s))
	}
	return all
}

// values returns invalid and boundary values for a shape in the service model.
func (h *hostile) values(m *model, s *shape, depth int) []json.RawMessage {
	var all []json.RawMessage
	if depth == 0 {
		all = wrongTypes()
	} else {
		all = []json.RawMessage{json.RawMessage(`null`), json.RawMessage(`7`), json.RawMessage(`"\u0000"`)}
	}
	switch s.Type {
	case "string":
		all = append(all, h.strings(s)...)
	case "integer":
		for _, n := range slices.Concat(bounds(s), []int{-1 << 31, 1<<31 - 1, 1 << 31, -1<<31 - 1, 6, 7, 8, 30, 31, 89, 90, 91, 2560, 2561}) {
			all = append(all, toJSON(n))
		}
	case "blob":
		all = append(all, h.blobs(s)...)
	case "boolean":
		all = append(all, toJSON("true"), toJSON("false"), toJSON(true), toJSON(false))
	case "timestamp":
		for _, v := range []string{`1`, `-62135596801`, `253402300799`, `253402300800`, `1e18`, `1e300`, `-1e300`, `9223372036854775807`, `9223372036854775.8`, `1795435097.5921`, `"2030-01-01T00:00:00Z"`, `4102444800`} {
			all = append(all, json.RawMessage(v))
		}
	case "list":
		all = append(all, h.lists(m, s, depth)...)
	case "map":
		all = append(all, contexts()...)
	case "structure":
		all = append(all, h.structures(m, s, depth)...)
	}
	return all
}

// randomValue picks one of the invalid or boundary values for a shape.
func (h *hostile) randomValue(source *mathrand.Rand, m *model, s *shape) json.RawMessage {
	if h.seen[s] == nil {
		h.seen[s] = h.values(m, s, 0)
	}
	return h.seen[s][source.IntN(len(h.seen[s]))]
}

// bounds returns the lengths or values at and around a shape's minimum and maximum.
func bounds(s *shape) []int {
	ns := []int{0, 1}
	if s.Min != nil {
		ns = append(ns, *s.Min-1, *s.Min, *s.Min+1)
	}
	if s.Max != nil {
		ns = append(ns, *s.Max-1, *s.Max, *s.Max+1)
	}
	return ns
}

func (h *hostile) strings(s *shape) (all []json.RawMessage) {
	for _, n := range bounds(s) {
		if n >= 0 && n < 200_000 {
			all = append(all, toJSON(strings.Repeat("a", n)), toJSON(strings.Repeat("é", n)))
		}
	}
	for _, v := range s.Enum {
		all = append(all, toJSON(v))
	}
	if len(s.Enum) > 0 {
		return append(all, toJSON(strings.ToLower(s.Enum[0])), toJSON(s.Enum[0]+" "), toJSON(s.Enum[0]+"\x00"))
	}
	for _, v := range append(
		h.names(),
		"ключ💥", "a\x00b", "../../etc/passwd", "%s%n%d", "<script>", "' or 1=1", "\r\nX-A: b", "\u202e", "a\u0301", " ", "\t", "\"", `\`, "\x9f not UTF-8\xf1",
		"default", `{"Version":"2012-10-17","Statement":[]}`, `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":"*","Action":"*","Resource":"*"}}`,
		strings.Repeat("[", 30_000), "2012-10-17", strings.Repeat("0", 64), strings.Repeat("f", 64), strings.Repeat("A", 1<<17),
	) {
		all = append(all, toJSON(v))
	}
	return all
}

// names returns valid and malformed identifiers of keys, aliases, principals, Regions and grants,
// plus pagination markers.
func (h *hostile) names() []string {
	region := h.nodes[0].Place.Region
	partition := h.nodes[0].Place.Partition
	id := h.key("sym")
	key := func(partition, region, account, resource string) string {
		return fmt.Sprintf("arn:%s:kms:%s:%s:%s", partition, region, account, resource)
	}
	names := []string{
		id, "alias/a", "alias/none", "alias/", "alias/aws/", "alias/aws/s3", "alias/aws/none", "alias/" + strings.Repeat("a", 250), "alias/a/b", "alias/ü", "ALIAS/a",
		key(partition, region, account, "key/"+id), key(partition, region, account, "alias/a"), key(partition, region, account, "alias/aws/s3"),
		key(partition, "eu-west-1", account, "key/"+id), key(partition, "mars-west-1", account, "key/"+id), key("aws-us-gov", region, account, "key/"+id),
		key("aws-cn", region, account, "key/"+id), key(partition, region, "111122223333", "key/"+id), key(partition, region, "1", "key/"+id),
		key(partition, region, account, "key/"), key(partition, region, account, "key/"+id+"/x"), key(partition, region, "", "key/"+id), "arn:", "arn:aws:kms", ":::::",
		key(partition, region, account, ""), "arn:aws:iam::" + account + ":root", "arn:aws:iam::111122223333:user/a", "arn:aws:sts::" + account + ":assumed-role/r/s", "*", account,
		"logs.amazonaws.com", "arn:" + partition + ":logs:" + region + ":" + account + ":log-group:a",
		"12345678-1234-1234-1234-123456789012", "mrk-12345678123412341234123456789012", "mrk-", strings.ToUpper(id), id + " ", id[:len(id)-1], "eu-west-1", "us-east-1", "cn-northwest-1", "x",
	}
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		names = append(names, h.key(kind))
	}
	return append(names, h.resource("marker"), h.resource("grantToken"), tampered(h.resource("marker")), tampered(h.resource("grantToken")), h.resource("grantID"))
}

// tampered returns s with its middle character changed.
func tampered(s string) string {
	b := []byte(s)
	if len(b) == 0 {
		return "A"
	}
	if b[len(b)/2]++; b[len(b)/2] > 'y' {
		b[len(b)/2] = 'a'
	}
	return string(b)
}

func (h *hostile) blobs(s *shape) (all []json.RawMessage) {
	for _, n := range bounds(s) {
		if n >= 0 && n < 300_000 {
			all = append(all, toJSON(bytes.Repeat([]byte{0x4d}, n)))
		}
	}
	all = append(all, toJSON("!!!"), toJSON("AA"), toJSON("AA="), toJSON("A A=="), toJSON("AA==\n"), toJSON("AA-_"), toJSON("AB=="))
	for _, name := range []string{"blob", "signature", "mac", "importToken", "wrapped", "public", "document"} {
		b, err := base64.StdEncoding.DecodeString(h.resource(name))
		if err != nil {
			panic(err)
		}
		for _, i := range []int{0, 1, 2, 3, 4, 10, 20, 30, len(b) / 2, len(b) - 1} {
			if i < len(b) {
				changed := bytes.Clone(b)
				changed[i] ^= 1
				all = append(all, toJSON(changed), toJSON(b[:i]))
			}
		}
		all = append(all, toJSON(b), toJSON(append(bytes.Clone(b), 0)), toJSON(append(bytes.Clone(b), b...)))
	}
	digest := sha256.Sum256(nil)
	return append(all, toJSON(digest[:]), toJSON(make([]byte, 48)), toJSON(make([]byte, 64)))
}

func (h *hostile) lists(m *model, s *shape, depth int) (all []json.RawMessage) {
	element := m.Shapes[s.Member.Shape]
	for _, v := range h.values(m, element, depth+1) {
		all = append(all, slices.Concat([]byte("["), v, []byte("]")))
	}
	one := json.RawMessage(`"Decrypt"`)
	switch {
	case element.Type == "structure":
		one = json.RawMessage(`{"TagKey":"k","TagValue":"v"}`)
	case len(element.Enum) > 0:
		one = toJSON(element.Enum[0])
	}
	for _, n := range append(bounds(s), 2, 50, 51, 5000) {
		if n > 0 {
			all = append(all, toJSON(slices.Repeat([]json.RawMessage{one}, n)))
		}
	}
	if element.Type == "structure" { // also try lists of distinct tags
		for _, n := range []int{49, 50, 51, 200} {
			var tags []map[string]string
			for i := range n {
				tags = append(tags, map[string]string{"TagKey": fmt.Sprint("k", i), "TagValue": "v"})
			}
			all = append(all, toJSON(tags))
		}
	}
	return all
}

func contexts() (all []json.RawMessage) {
	many := map[string]string{}
	for i := range 2000 {
		many[fmt.Sprint(i)] = "v"
	}
	for _, v := range []any{
		map[string]any{"a": 1},
		map[string]any{"a": nil},
		map[string]any{"a": []int{}},
		map[string]string{"": ""},
		map[string]string{"\x00": "\x00"},
		many,
		map[string]string{strings.Repeat("k", 8191): "v"},
		map[string]string{strings.Repeat("k", 8192): "v"},
		map[string]string{"k": strings.Repeat("v", 100_000)},
		map[string]string{"a": "b"},
	} {
		all = append(all, toJSON(v))
	}
	return append(all, json.RawMessage(`{"a":"b","a":"c"}`))
}

func (h *hostile) structures(m *model, s *shape, depth int) (all []json.RawMessage) {
	for name, member := range m.of(s) {
		var rest strings.Builder
		for other, shape := range m.of(s) {
			if other != name && len(shape.Enum) > 0 {
				fmt.Fprintf(&rest, `,%q:%q`, other, shape.Enum[0])
			}
		}
		for _, v := range h.values(m, member, depth+1) {
			all = append(all, slices.Concat([]byte(`{"`+name+`":`), v, []byte(rest.String()+"}")))
		}
	}
	return append(all, json.RawMessage(`{"Unknown":1}`))
}

const account = "000000000000"

// kinds maps each kind of test key to the CreateKey request that creates it.
var kinds = map[string]string{
	"sym": `{}`, "mrk": `{"MultiRegion":true}`, "rsa": `{"KeySpec":"RSA_2048","KeyUsage":"ENCRYPT_DECRYPT"}`,
	"ecc": `{"KeySpec":"ECC_NIST_P256","KeyUsage":"SIGN_VERIFY"}`, "kx": `{"KeySpec":"ECC_NIST_P256","KeyUsage":"KEY_AGREEMENT"}`,
	"mac": `{"KeySpec":"HMAC_256","KeyUsage":"GENERATE_VERIFY_MAC"}`, "ext": `{"Origin":"EXTERNAL"}`, "full": `{"Origin":"EXTERNAL"}`,
	"off": `{}`, "dying": `{}`, "mldsa": `{"KeySpec":"ML_DSA_44","KeyUsage":"SIGN_VERIFY"}`,
	"kem": `{"KeySpec":"ML_KEM_512","KeyUsage":"ENCAPSULATE_DECAPSULATE"}`, "rsasign": `{"KeySpec":"RSA_2048","KeyUsage":"SIGN_VERIFY"}`,
}

// key returns the ID of a test key of the given kind, creating the key on first use.
func (h *hostile) key(kind string) string {
	if id := h.resources["key "+kind]; id != "" {
		return id
	}
	var created kmsapi.CreateKeyResponse
	members := kinds[kind]
	if kind == "kem" && !h.hasMLKEM() {
		members = kinds["kx"]
	}
	h.do(0, "CreateKey", members, &created)
	id := *created.KeyMetadata.KeyId
	h.resources["key "+kind] = id
	switch kind {
	case "full":
		imported{h.fixture, id}.fill(append([]byte(canary), id[:16]...))
	case "off":
		h.do(0, "DisableKey", input("KeyId", id), nil)
	case "dying":
		h.do(0, "ScheduleKeyDeletion", input("KeyId", id), nil)
	}
	return id
}

// hasMLKEM reports whether the Region supports ML-KEM keys. The China partition does not.
func (h *hostile) hasMLKEM() bool { return h.nodes[0].Place.Partition != "aws-cn" }

// fill imports material into the key.
func (imp imported) fill(material []byte) {
	imp.do(0, "ImportKeyMaterial", imp.importRequest("RSAES_OAEP_SHA_256", "RSA_2048", material), nil)
}

// resetAfter discards the cached test resources if op is a mutation, which may have changed them.
func (h *hostile) resetAfter(op *kmsapi.Operation) {
	if !op.Mutating() {
		return
	}
	clear(h.resources)
	clear(h.seen)
}

// user returns an IAM user ARN for use as a grantee.
func (h *hostile) user() string {
	return "arn:" + h.nodes[0].Place.Partition + ":iam::" + account + ":user/a"
}

// resource returns a named test value, such as a ciphertext or grant token, creating it on first
// use. Binary values are base64-encoded.
func (h *hostile) resource(name string) string {
	if v := h.resources[name]; v != "" {
		return v
	}
	maps.Copy(h.resources, h.createResource(name))
	return h.resources[name]
}

func (h *hostile) createResource(name string) map[string]string {
	get := func(operation, body string, members ...string) []string {
		var out map[string]any
		h.do(0, operation, body, &out)
		var got []string
		for _, m := range members {
			got = append(got, fmt.Sprint(out[m]))
		}
		return got
	}
	one := func(operation, body, member string) map[string]string {
		return map[string]string{name: get(operation, body, member)[0]}
	}
	switch name {
	case "alias":
		alias := "alias/" + h.key("sym")
		h.do(0, "CreateAlias", input("AliasName", alias, "TargetKeyId", h.key("sym")), nil)
		return map[string]string{name: alias}
	case "replicated":
		var created kmsapi.CreateKeyResponse
		h.do(0, "CreateKey", `{"MultiRegion":true}`, &created)
		h.do(0, "ReplicateKey", input("KeyId", created.KeyMetadata.KeyId, "ReplicaRegion", h.nodes[0].Regions[1]), nil)
		return map[string]string{name: *created.KeyMetadata.KeyId}
	case "blob":
		return one("Encrypt", input("KeyId", h.key("sym"), "Plaintext", []byte("hello")), "CiphertextBlob")
	case "signature":
		return one("Sign", input("KeyId", h.key("ecc"), "Message", []byte("hello"), "SigningAlgorithm", "ECDSA_SHA_256"), "Signature")
	case "mac":
		return one("GenerateMac", input("KeyId", h.key("mac"), "Message", []byte("hello"), "MacAlgorithm", "HMAC_SHA_256"), "Mac")
	case "encapsulated":
		if !h.hasMLKEM() {
			return map[string]string{name: base64.StdEncoding.EncodeToString(make([]byte, 768))}
		}
		return one("Encapsulate", input("KeyId", h.key("kem"), "EncapsulationAlgorithm", "ML_KEM"), "SharedSecretCiphertextBlob")
	case "document":
		return map[string]string{name: base64.StdEncoding.EncodeToString(h.document)}
	case "public":
		return one("GetPublicKey", input("KeyId", h.key("kx")), "PublicKey")
	case "marker":
		return one("ListKeys", input("Limit", 1), "NextMarker")
	case "grantID", "grantToken":
		got := get("CreateGrant", input("KeyId", h.key("sym"), "GranteePrincipal", h.user(), "Operations", []string{"Decrypt"}), "GrantId", "GrantToken")
		return map[string]string{"grantID": got[0], "grantToken": got[1]}
	case "importToken", "wrapped":
		k := imported{h.fixture, h.key("ext")}
		p := k.parameters(0, "RSAES_OAEP_SHA_256", "RSA_2048")
		wrapped := wrap(h.t, "RSAES_OAEP_SHA_256", p.PublicKey, append([]byte(canary), k.id[:16]...))
		return map[string]string{"importToken": base64.StdEncoding.EncodeToString(p.ImportToken), "wrapped": base64.StdEncoding.EncodeToString(wrapped)}
	}
	panic("unknown test resource " + name)
}

// validVariants returns builders of valid requests, one for each set of mutually exclusive fields.
func (h *hostile) validVariants(operation string) []func() map[string]any {
	all := []func() map[string]any{func() map[string]any { return h.validFields(operation) }}
	if operation == "CreateGrant" {
		all = append(all, func() map[string]any {
			place := h.nodes[0].Place
			return map[string]any{
				"KeyId": h.key("sym"), "Operations": []string{"Decrypt"}, "GranteeServicePrincipal": "logs.amazonaws.com", "RetiringServicePrincipal": "logs.amazonaws.com",
				"Constraints": map[string]string{"SourceArn": "arn:" + place.Partition + ":logs:" + place.Region + ":" + account + ":log-group:a"},
			}
		})
	}
	if operation == "CreateCustomKeyStore" {
		all = append(all, func() map[string]any {
			for _, s := range h.stores() {
				if s.XksProxyConfiguration != nil {
					h.removeStore(*s.CustomKeyStoreId)
				}
			}
			var members map[string]any
			if err := json.Unmarshal([]byte(xksStore), &members); err != nil {
				h.t.Fatal(err)
			}
			return members
		})
	}
	return all
}

func (h *hostile) stores() []kmsapi.CustomKeyStoresListEntry {
	var all kmsapi.DescribeCustomKeyStoresResponse
	h.do(0, "DescribeCustomKeyStores", `{}`, &all)
	return all.CustomKeyStores
}

// removeStore disconnects and deletes a custom key store.
func (h *hostile) removeStore(id string) {
	h.setStoreState(id, "DISCONNECTED")
	h.do(0, "DeleteCustomKeyStore", input("CustomKeyStoreId", id), nil)
}

// storeInState returns an HSM custom key store in the given connection state. It deletes other HSM
// stores left by earlier requests, because they would conflict.
func (h *hostile) storeInState(state string) (id string) {
	for _, s := range h.stores() {
		switch {
		case s.CloudHsmClusterId == nil:
		case *s.CustomKeyStoreName == "hsm" && *s.CloudHsmClusterId == "cluster-2abcdefghij" && *s.TrustAnchorCertificate == "cert":
			id = *s.CustomKeyStoreId
		default:
			h.removeStore(*s.CustomKeyStoreId)
		}
	}
	if id == "" {
		var created kmsapi.CreateCustomKeyStoreResponse
		h.do(0, "CreateCustomKeyStore", hsmStore, &created)
		id = *created.CustomKeyStoreId
	}
	h.setStoreState(id, state)
	return id
}

// setStoreState connects or disconnects a custom key store and waits for the result.
func (h *hostile) setStoreState(id, state string) {
	until(h.t.Context(), func() bool { s := h.connection(0, id); return s != "CONNECTING" && s != "DISCONNECTING" })
	switch was := h.connection(0, id); {
	case was == state:
		return
	case state == "CONNECTED":
		h.do(0, "ConnectCustomKeyStore", input("CustomKeyStoreId", id), nil)
	default:
		h.do(0, "DisconnectCustomKeyStore", input("CustomKeyStoreId", id), nil)
	}
	h.awaitStoreState(id, state)
}

// validFields returns the fields of a valid request for the operation.
func (h *hostile) validFields(operation string) map[string]any {
	of := func(members ...any) map[string]any {
		m := map[string]any{}
		for i := 0; i < len(members); i += 2 {
			m[members[i].(string)] = members[i+1]
		}
		return m
	}
	hello := []byte("hello")
	switch operation {
	case "CancelKeyDeletion":
		delete(h.resources, "key dying")
		return of("KeyId", h.key("dying"))
	case "CreateAlias":
		return of("AliasName", "alias/n"+fmt.Sprint(h.calls.Load()), "TargetKeyId", h.key("sym"))
	case "UpdateAlias":
		return of("AliasName", h.resource("alias"), "TargetKeyId", h.key("sym"))
	case "DeleteAlias":
		return of("AliasName", h.resource("alias"))
	case "CreateGrant":
		return of("KeyId", h.key("sym"), "GranteePrincipal", h.user(), "Operations", []string{"Decrypt"})
	case "RetireGrant", "RevokeGrant":
		place := h.nodes[0].Place
		return of("KeyId", "arn:"+place.Partition+":kms:"+place.Region+":000000000000:key/"+h.key("sym"), "GrantId", h.resource("grantID"))
	case "ListRetirableGrants":
		return of("RetiringPrincipal", h.user())
	case "CreateKey", "ListKeys", "ListAliases", "DescribeCustomKeyStores":
		return of()
	case "CreateCustomKeyStore": // re-creating an identical store succeeds
		h.storeInState("DISCONNECTED")
		return of("CustomKeyStoreName", "hsm", "CloudHsmClusterId", "cluster-2abcdefghij", "KeyStorePassword", "a password of kmsuser", "TrustAnchorCertificate", "cert")
	case "ConnectCustomKeyStore", "DeleteCustomKeyStore", "UpdateCustomKeyStore":
		return of("CustomKeyStoreId", h.storeInState("DISCONNECTED"))
	case "DisconnectCustomKeyStore":
		return of("CustomKeyStoreId", h.storeInState("CONNECTED"))
	case "Decrypt":
		return of("CiphertextBlob", h.resource("blob"))
	case "ReEncrypt":
		return of("CiphertextBlob", h.resource("blob"), "DestinationKeyId", h.key("mrk"))
	case "Encrypt":
		return of("KeyId", h.key("sym"), "Plaintext", hello)
	case "GenerateDataKey", "GenerateDataKeyWithoutPlaintext":
		return of("KeyId", h.key("sym"), "KeySpec", "AES_256")
	case "GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext":
		return of("KeyId", h.key("sym"), "KeyPairSpec", "ECC_NIST_P256")
	case "GenerateRandom":
		return of("NumberOfBytes", 32)
	case "Sign":
		return of("KeyId", h.key("ecc"), "Message", hello, "SigningAlgorithm", "ECDSA_SHA_256")
	case "Verify":
		return of("KeyId", h.key("ecc"), "Message", hello, "SigningAlgorithm", "ECDSA_SHA_256", "Signature", h.resource("signature"))
	case "GenerateMac":
		return of("KeyId", h.key("mac"), "Message", hello, "MacAlgorithm", "HMAC_SHA_256")
	case "VerifyMac":
		return of("KeyId", h.key("mac"), "Message", hello, "MacAlgorithm", "HMAC_SHA_256", "Mac", h.resource("mac"))
	case "DeriveSharedSecret":
		return of("KeyId", h.key("kx"), "KeyAgreementAlgorithm", "ECDH", "PublicKey", h.resource("public"))
	case "Encapsulate":
		return of("KeyId", h.key("kem"), "EncapsulationAlgorithm", "ML_KEM")
	case "Decapsulate":
		return of("KeyId", h.key("kem"), "EncapsulationAlgorithm", "ML_KEM", "SharedSecretCiphertextBlob", h.resource("encapsulated"))
	case "GetPublicKey":
		return of("KeyId", h.key("rsa"))
	case "GetParametersForImport":
		return of("KeyId", h.key("ext"), "WrappingAlgorithm", "RSAES_OAEP_SHA_256", "WrappingKeySpec", "RSA_2048")
	case "ImportKeyMaterial":
		return of("KeyId", h.key("ext"), "ImportToken", h.resource("importToken"), "EncryptedKeyMaterial", h.resource("wrapped"), "ExpirationModel", "KEY_MATERIAL_DOES_NOT_EXPIRE")
	case "DeleteImportedKeyMaterial":
		return of("KeyId", h.key("full"))
	case "PutKeyPolicy":
		return of("KeyId", h.key("sym"), "Policy", `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*"}}`)
	case "ReplicateKey":
		return of("KeyId", h.key("mrk"), "ReplicaRegion", h.nodes[0].Regions[1])
	case "UpdatePrimaryRegion":
		return of("KeyId", h.resource("replicated"), "PrimaryRegion", h.nodes[0].Regions[1])
	case "TagResource":
		return of("KeyId", h.key("sym"), "Tags", []map[string]string{{"TagKey": "k", "TagValue": "v"}})
	case "UntagResource":
		return of("KeyId", h.key("sym"), "TagKeys", []string{"k"})
	case "UpdateKeyDescription":
		return of("KeyId", h.key("sym"), "Description", "d")
	}
	return of("KeyId", h.key("sym"))
}
