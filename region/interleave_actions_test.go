package region_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/keyengine/customkey"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// This file lists the keys, states and actions that the tests in interleave_test.go combine. The requests come from
// the service model. To cover a new operation, add its required fields to commonFields, and any key that it needs to
// keyKinds.

// fields are the fields of a request. A request ignores those that its operation does not have.
type fields map[string]any

func (f fields) with(more fields) fields {
	merged := fields{}
	maps.Copy(merged, f)
	maps.Copy(merged, more)
	return merged
}

// A keyKind is a kind of key, with the requests that treat it differently from a symmetric key.
type keyKind struct {
	name   string
	create fields // for CreateKey
	setUp  string // the writes that follow, by name
	// interrupt lists parts of the names of the requests to interrupt. If it is empty, all are.
	interrupt string
	iam       bool // whether IAM users send the requests too
	chosenID  bool // whether requests also name a key by a chosen ID, which writes give to either kind of key

	createStore fields // for CreateCustomKeyStore, if the key is in a custom key store
	newLogin    fields // for UpdateCustomKeyStore
}

const (
	storeRequests       = "Store CreateKey Encrypt Decrypt GenerateRandom DescribeKey ScheduleKeyDeletion Tick"
	multiRegionRequests = "Replicate Primary Rotat Encrypt Describe Deletion Tick"
)

var keyKinds = []keyKind{
	{name: "symmetric", iam: true, chosenID: true},
	{
		name:      "signing",
		create:    fields{"KeySpec": "ECC_NIST_P256", "KeyUsage": "SIGN_VERIFY"},
		interrupt: "Sign Verify GetPublicKey CreateKey",
	},
	{
		name:      "agreement",
		create:    fields{"KeySpec": "ECC_NIST_P256", "KeyUsage": "KEY_AGREEMENT"},
		interrupt: "Derive CreateKey",
	},
	{
		name:      "kem",
		create:    fields{"KeySpec": "ML_KEM_768", "KeyUsage": "ENCAPSULATE_DECAPSULATE"},
		interrupt: "capsulate CreateKey",
	},
	{
		name:      "mac",
		create:    fields{"KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC"},
		interrupt: "Mac CreateKey",
	},
	{
		name:      "primary",
		create:    fields{"MultiRegion": true},
		setUp:     "ReplicateKey Sync",
		interrupt: multiRegionRequests,
		iam:       true,
	},
	{
		name:      "replica",
		create:    fields{"MultiRegion": true},
		setUp:     "ReplicateKey Sync UpdatePrimaryRegion Sync",
		interrupt: multiRegionRequests,
	},
	{
		name:      "imported",
		create:    fields{"Origin": "EXTERNAL"},
		setUp:     "ImportKeyMaterial",
		interrupt: "Import Rotat Encrypt Decrypt Tick",
	},
	{
		name:      "imported primary",
		create:    fields{"Origin": "EXTERNAL", "MultiRegion": true},
		setUp:     "ImportKeyMaterial ReplicateKey Sync ImportInPeer Sync",
		interrupt: "Import RotateKey Primary",
	},
	{
		name:      "hsm",
		create:    fields{"Origin": "AWS_CLOUDHSM"},
		interrupt: storeRequests,
		createStore: fields{
			"CustomKeyStoreName":     "store",
			"CloudHsmClusterId":      "cluster-2abcdefghij",
			"TrustAnchorCertificate": "certificate",
			"KeyStorePassword":       "first password",
		},
		newLogin: fields{"KeyStorePassword": "second password"},
	},
	{
		name:      "xks",
		create:    fields{"Origin": "EXTERNAL_KEY_STORE", "XksKeyId": "key-1"},
		interrupt: storeRequests,
		createStore: proxyLogin("ABCDEFGHIJKLMNOPQRST").with(fields{
			"CustomKeyStoreName":   "store",
			"CustomKeyStoreType":   "EXTERNAL_KEY_STORE",
			"XksProxyConnectivity": "PUBLIC_ENDPOINT",
			"XksProxyUriEndpoint":  "https://xks.example.com",
			"XksProxyUriPath":      "/kms/xks/v1",
		}),
		newLogin: proxyLogin("BBCDEFGHIJKLMNOPQRST"),
	},
}

func proxyLogin(accessKeyID string) fields {
	return fields{"XksProxyAuthenticationCredential": fields{"AccessKeyId": accessKeyID, "RawSecretAccessKey": xksSecret}}
}

// histories are the sequences of writes after which a request starts. A kind of key skips those that it rejects.
var histories = []string{
	"", "DisableKey", "Deny", "DisableOther", "RevokeGrant", "TagResource",
	"ScheduleKeyDeletion", "ScheduleKeyDeletion Month",
	"EnableKeyRotation Year", "RotateKeyOnDemand", "RotateKeyOnDemand Month",
	"UpdatePrimaryRegion", "TakePrimary", "DisableInPeer Sync",
	"DeleteImportedKeyMaterial", "ImportNew", "ImportNew Deny",
	"DisconnectCustomKeyStore", "Disconnect", "Disconnect ConnectCustomKeyStore", "DeleteKey Disconnect",
	"Disconnect InactiveCluster", "ChooseID",
}

const (
	ownerAccount   = "111122223333"
	granteeAccount = "444455556666" // has a grant

	ownerRoot          = "arn:aws:iam::" + ownerAccount + ":root"
	granteeAccountRoot = "arn:aws:iam::" + granteeAccount + ":root"
	trustedUser        = "arn:aws:iam::" + ownerAccount + ":user/trusted"
	barredUser         = "arn:aws:iam::" + ownerAccount + ":user/barred"

	// interruptedAgent is the User-Agent of the requests that are interrupted. The write Deny denies only those.
	interruptedAgent = "interrupted"

	allowStatement = `{"Effect":"Allow","Principal":{"AWS":"` + ownerAccount + `"},"Action":"kms:*","Resource":"*"}`
	denyStatement  = `{"Effect":"Deny","Principal":"*","Action":"kms:*","Resource":"*",` +
		`"Condition":{"StringEquals":{"aws:UserAgent":"` + interruptedAgent + `"}}}`
)

// interleavedIdentities has IAM policies that depend on a key's aliases and tags, which are rows of their own.
const interleavedIdentities = `
accounts:
  - id: "` + ownerAccount + `"
    policies:
      - name: only-app
        document:
          Version: "2012-10-17"
          Statement:
            - Effect: Allow
              Action: "kms:*"
              Resource: "*"
              Condition: {"ForAnyValue:StringEquals": {"kms:ResourceAliases": alias/app}}
            - {Effect: Deny, Action: "kms:*", Resource: "*", Condition: {StringEquals: {"aws:ResourceTag/a": b}}}
      - name: not-app
        document:
          Version: "2012-10-17"
          Statement:
            - {Effect: Allow, Action: "kms:*", Resource: "*"}
            - Effect: Deny
              Action: "kms:*"
              Resource: "*"
              Condition: {"ForAnyValue:StringEquals": {"kms:ResourceAliases": alias/app}}
    users:
      - {name: trusted, policies: [only-app]}
      - {name: barred, policies: [not-app]}
  - id: "` + granteeAccount + `"
`

func keyPolicy(statements ...string) string {
	return `{"Version":"2012-10-17","Statement":[` + strings.Join(statements, ",") + `]}`
}

// commonFields are in every request. The IDs of the key, its grant and its store are added once they exist.
var commonFields = fields{
	"AliasName":              "alias/app",
	"Description":            "new",
	"EncapsulationAlgorithm": "ML_KEM",
	"ExpirationModel":        "KEY_MATERIAL_DOES_NOT_EXPIRE",
	"GranteePrincipal":       granteeAccountRoot,
	"KeyAgreementAlgorithm":  "ECDH",
	"KeyPairSpec":            "ECC_NIST_P256",
	"MacAlgorithm":           "HMAC_SHA_256",
	"Message":                "YQ==",
	"NumberOfBytes":          16,
	"Operations":             []string{"Encrypt", "Decrypt"},
	"PendingWindowInDays":    7,
	"Plaintext":              "YQ==",
	"Policy":                 keyPolicy(allowStatement),
	"PrimaryRegion":          interleavedRegions[peerRegion],
	"ReplicaRegion":          interleavedRegions[peerRegion],
	"RetiringPrincipal":      ownerRoot,
	"SigningAlgorithm":       "ECDSA_SHA_256",
	"TagKeys":                []string{"a"},
	"WrappingAlgorithm":      "RSAES_OAEP_SHA_256",
	"WrappingKeySpec":        "RSA_2048",
}

const chosenID = "chosen"

// chooseID makes a CreateKey request choose chosenID.
var chooseID = fields{"Tags": []fields{{"TagKey": customkey.LocalStackIDTag, "TagValue": chosenID}}}

// An action is a client's request, or a Region's background work.
type action struct {
	name           string // seeds its random values
	requestID      string // equal for the attempts of one request
	region         int
	op             *kmsapi.Operation // nil for background work
	sampled        bool              // a variant that is tried after only some histories
	selectsCluster bool              // see inactiveCluster
	do             func(*execution, *action) (any, error)
}

// named returns a request like a that is not a retry of it.
func (a *action) named(name string) *action {
	other := *a
	other.name = name
	other.requestID = name
	return &other
}

const otherAttemptName = "another attempt"

// otherAttempt returns another attempt of the request a.
func (a *action) otherAttempt() *action {
	attempt := *a
	attempt.name = otherAttemptName
	return &attempt
}

// A variant says how a request is sent.
type variant struct {
	name        string
	fields      fields
	caller      string // ARN; ownerRoot by default
	consistency string
	userAgent   string
	region      int
}

// A catalog is a key of one kind, with an alias, a grant and a second key, and the actions on them.
type catalog struct {
	t      *testing.T
	kind   keyKind
	state  *checkpoint
	fields fields // commonFields, and those from earlier responses

	requests []*action          // to interrupt
	writes   map[string]*action // to interrupt them with
}

// newCatalog builds the catalog of a kind of key. Each log record takes recordTime milliseconds.
func newCatalog(t *testing.T, kind keyKind, recordTime int64) *catalog {
	c := &catalog{t: t, kind: kind, fields: commonFields.with(nil), writes: map[string]*action{}}
	c.state = emptyCheckpoint(t, recordTime)
	c.must(tick(localRegion)) // raises the feature level
	c.must(tick(peerRegion))

	other := c.createKey("other key", nil)
	if kind.createStore != nil {
		c.keep("CustomKeyStoreId", c.request("CreateCustomKeyStore", variant{name: "store", fields: kind.createStore}))
		c.must(c.request("ConnectCustomKeyStore", variant{name: "connect"}))
		c.must(tick(localRegion))
	}
	key := c.createKey("key", kind.create)
	c.fields["KeyId"] = *key.Arn
	c.fields["TargetKeyId"] = *key.Arn
	c.fields["DestinationKeyId"] = *other.Arn
	c.must(c.request("CreateAlias", variant{name: "alias"}))
	c.keep("GrantId", c.request("CreateGrant", variant{name: "grant"}))

	c.addWrites(key, other)
	for i, name := range strings.Fields(kind.setUp) {
		if name == "ImportInPeer" { // its import token needs the replica
			c.addWrite(c.importRequest(variant{name: name, fields: fields{"KeyId": *key.KeyId}, region: peerRegion}, 1))
		}
		c.must(c.writes[name].named(fmt.Sprint("set-up ", i)))
	}

	c.keep("CiphertextBlob", c.request("Encrypt", variant{}))
	c.keep("Signature", c.request("Sign", variant{}))
	c.keep("Mac", c.request("GenerateMac", variant{}))
	c.keep("PublicKey", c.request("GetPublicKey", variant{}))
	c.keep("SharedSecretCiphertextBlob", c.request("Encapsulate", variant{}))
	c.addRequests()
	return c
}

func emptyCheckpoint(t *testing.T, recordTime int64) *checkpoint {
	ring, err := keyring.New("cluster", interleavedRegions[localRegion], rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	if err := ring.DestroyExcept(nil, 0); err != nil { // removes the master key, which prevents crypto-shredding
		t.Fatal(err)
	}
	directory, err := identity.Parse([]byte(interleavedIdentities))
	if err != nil {
		t.Fatal(err)
	}
	settings := new(replication.LiveSettings)
	slowRotation := lagprofile.Profile{Rotation: lagprofile.Fixed(time.Minute)}
	err = settings.Set(replication.Settings{Format: replication.SettingsFormat, Version: 1, Lag: slowRotation})
	if err != nil {
		t.Fatal(err)
	}

	return &checkpoint{
		environment: &environment{ring: ring, directory: directory, settings: settings, recordTime: recordTime},
		rows:        [2]*rows.Memory{{}, {}},
		now:         1_800_000_000_000,
		results:     map[*action]result{},
	}
}

// must performs a, which must succeed, and returns its response.
func (c *catalog) must(a *action) any {
	c.t.Helper()
	r := c.state.after(a)
	if r.err != nil {
		c.t.Fatalf("%s: %v", a.name, r.err)
	}
	c.state = r.state
	return r.out
}

// keep performs a and, if the key supports it, adds one field of its response to all later requests.
func (c *catalog) keep(field string, a *action) {
	if c.state.after(a).err != nil {
		return
	}
	var response fields
	decode(c.t, c.must(a), &response)
	c.fields[field] = response[field]
}

func (c *catalog) createKey(name string, f fields) *kmsapi.KeyMetadata {
	return c.must(c.request("CreateKey", variant{name: name, fields: f})).(*kmsapi.CreateKeyResponse).KeyMetadata
}

// request returns a request, or nil if it lacks a required field.
func (c *catalog) request(operation string, v variant) *action {
	op, _ := kmsapi.Lookup(operation)
	in := op.New()
	if err := in.UnmarshalJSON([]byte(asText(c.fields.with(v.fields)))); err != nil {
		c.t.Fatalf("%s: %v", operation, err)
	}
	if kmsapi.Validate(in) != nil {
		return nil
	}
	if v.caller == "" {
		v.caller = ownerRoot
	}
	caller, ok := c.state.directory.Principal("aws", v.caller)
	if !ok {
		c.t.Fatalf("there is no principal %s", v.caller)
	}

	a := &action{region: v.region, op: op}
	a.do = func(e *execution, a *action) (any, error) {
		call := &kmsapi.Call{
			RequestID:   a.requestID,
			Caller:      caller.Principal(),
			Identity:    caller,
			Consistency: v.consistency,
			UserAgent:   v.userAgent,
		}
		copied := op.New() // Dispatch may change a request
		decode(c.t, in, copied)
		return e.node.Dispatch(context.Background(), op, call, copied)
	}
	if v.name == "" {
		return a.named(operation)
	}
	return a.named(v.name)
}

// importRequest returns an ImportKeyMaterial request for material that consists of the byte fill, or nil if the key
// does not accept imports.
func (c *catalog) importRequest(v variant, fill byte) *action {
	r := c.state.after(c.request("GetParametersForImport", variant{fields: v.fields, region: v.region}))
	if r.err != nil {
		return nil
	}
	parameters := r.out.(*kmsapi.GetParametersForImportResponse)
	v.fields = v.fields.with(fields{
		"ImportToken":          parameters.ImportToken,
		"EncryptedKeyMaterial": wrap(c.t, "RSAES_OAEP_SHA_256", parameters.PublicKey, bytes.Repeat([]byte{fill}, 32)),
	})
	return c.request("ImportKeyMaterial", v)
}

// ownFields returns the fields that a request for operation needs besides the common ones.
func (c *catalog) ownFields(operation string) fields {
	switch operation {
	case "CreateKey":
		if c.kind.create["XksKeyId"] != nil {
			return c.kind.create.with(fields{"XksKeyId": "key-2"})
		}
		return c.kind.create
	case "CreateAlias":
		return fields{"AliasName": "alias/new"}
	case "TagResource":
		return fields{"Tags": []fields{{"TagKey": "a", "TagValue": "b"}}}
	case "CreateCustomKeyStore":
		return c.kind.createStore
	case "UpdateCustomKeyStore":
		return c.kind.newLogin
	}
	return nil
}

func (c *catalog) addWrite(a *action) {
	if a != nil {
		c.writes[a.name] = a
	}
}

// addWrites adds every write of the service model, some variants of them, and the Regions' background work.
func (c *catalog) addWrites(key, other *kmsapi.KeyMetadata) {
	for op := range kmsapi.Operations() {
		if op.Mutating() {
			c.addWrite(c.request(op.Name, variant{fields: c.ownFields(op.Name)}))
		}
	}
	add := func(name, operation string, index int, f fields) {
		c.addWrite(c.request(operation, variant{name: name, fields: f, region: index}))
	}
	add("Deny", "PutKeyPolicy", localRegion, fields{"Policy": keyPolicy(allowStatement, denyStatement)})
	add("UpdateAlias", "UpdateAlias", localRegion, fields{"TargetKeyId": *other.Arn})
	add("DisableOther", "DisableKey", localRegion, fields{"KeyId": *other.Arn})
	add("EnableOther", "EnableKey", localRegion, fields{"KeyId": *other.Arn})
	add("DisableInPeer", "DisableKey", peerRegion, fields{"KeyId": *key.KeyId})
	add("EnableInPeer", "EnableKey", peerRegion, fields{"KeyId": *key.KeyId})
	add("TakePrimary", "UpdatePrimaryRegion", peerRegion,
		fields{"KeyId": *key.KeyId, "PrimaryRegion": interleavedRegions[localRegion]})
	c.addWrite(c.importRequest(variant{name: "ImportKeyMaterial"}, 1))
	c.addWrite(c.importRequest(variant{name: "ImportNew", fields: fields{"ImportType": "NEW_KEY_MATERIAL"}}, 2))

	if c.kind.chosenID {
		add("ChooseID", "CreateKey", localRegion, chooseID)
		add("ChooseMultiRegionID", "CreateKey", localRegion, chooseID.with(fields{"MultiRegion": true}))
	}

	c.addWrite(tick(localRegion))
	c.addWrite(advanceClock("Month", 31))
	c.addWrite(advanceClock("Year", 366))
	toPeer, toLocal := receive(peerRegion), receive(localRegion)
	c.addWrite(sequence("Sync", toPeer, toLocal, toPeer, toLocal, toPeer, toLocal))
	c.addWrite(sequence("DeleteKey", c.writes["ScheduleKeyDeletion"], c.writes["Month"], c.writes["Tick"]))

	if c.kind.createStore != nil {
		add("NewPath", "UpdateCustomKeyStore", localRegion, fields{"XksProxyUriPath": "/b/kms/xks/v1"})
		add("InactiveCluster", "UpdateCustomKeyStore", localRegion, fields{"CloudHsmClusterId": inactiveCluster})
		c.writes["InactiveCluster"].selectsCluster = true
		c.addWrite(sequence("Disconnect", c.writes["DisconnectCustomKeyStore"], c.writes["Tick"]))
		c.addWrite(sequence("NewPassword", c.writes["Disconnect"], c.writes["UpdateCustomKeyStore"],
			c.writes["ConnectCustomKeyStore"], c.writes["Tick"]))
	}
}

// addRequests adds every operation of the service model that matters for the kind of key, in each of its variants.
func (c *catalog) addRequests() {
	add := func(a *action) {
		matches := func(part string) bool { return strings.Contains(a.name, part) }
		if a != nil && (c.kind.interrupt == "" || slices.ContainsFunc(strings.Fields(c.kind.interrupt), matches)) {
			c.requests = append(c.requests, a)
		}
	}
	for op := range kmsapi.Operations() {
		for i, v := range c.variants(op) {
			v.name = op.Name + " (" + v.name + ")"
			v.fields = c.ownFields(op.Name).with(v.fields)
			v.userAgent = interruptedAgent
			a := c.request(op.Name, v)
			if a != nil {
				a.sampled = i > 0
			}
			add(a)
		}
	}

	newMaterial := fields{"ImportType": "NEW_KEY_MATERIAL"}
	add(c.importRequest(variant{name: "ImportKeyMaterial (again)", userAgent: interruptedAgent}, 1))
	add(c.importRequest(variant{name: "ImportKeyMaterial (new)", userAgent: interruptedAgent, fields: newMaterial}, 3))
	add(tick(localRegion).named("Tick (interrupted)"))
}

// variants returns the ways to send op, beginning with the plain one.
func (c *catalog) variants(op *kmsapi.Operation) []variant {
	byAlias := fields{"KeyId": "alias/app"}
	variants := []variant{{name: "plain"}}
	if op.Kind == kmsapi.DataPlane || op.Name == "DescribeKey" {
		variants = append(variants, variant{name: "strong", consistency: "strong"})
	}
	if c.kind.iam {
		variants = append(variants, variant{name: "IAM user", caller: trustedUser})
	}
	_, hasKeyID := kmsapi.Text(op.New(), "KeyId")
	_, hasTarget := kmsapi.Text(op.New(), "TargetKeyId")
	if c.kind.chosenID && (hasKeyID || hasTarget) {
		variants = append(variants, variant{name: "by chosen ID", fields: fields{"KeyId": chosenID, "TargetKeyId": chosenID}})
	}

	switch op.Name {
	case "Encrypt", "Decrypt":
		for _, level := range []string{"default", "strong", "eventual"} {
			variants = append(variants,
				variant{name: "alias, " + level, consistency: level, fields: byAlias},
				variant{name: "grant, " + level, consistency: level, caller: granteeAccountRoot})
		}
		if c.kind.iam {
			variants = append(variants,
				variant{name: "alias, IAM user", caller: trustedUser, fields: byAlias},
				variant{name: "alias, barred IAM user", caller: barredUser, fields: byAlias})
		}
	case "CreateKey":
		variants = append(variants, variant{name: "chosen ID", fields: chooseID})
	case "ReplicateKey":
		third := fields{"ReplicaRegion": interleavedRegions[absentRegion]}
		variants = append(variants, variant{name: "third Region", fields: third})
	case "UpdateCustomKeyStore":
		newPath := fields{"XksProxyUriPath": "/a/kms/xks/v1", "XksProxyAuthenticationCredential": nil}
		variants = append(variants, variant{name: "path", fields: newPath})
	}
	return variants
}

func background(name string, index int, work func(*execution) error) *action {
	return &action{name: name, region: index, do: func(e *execution, _ *action) (any, error) { return nil, work(e) }}
}

// tick runs the leader's scheduled work.
func tick(index int) *action {
	return background("Tick", index, func(e *execution) error {
		e.node.RunDue(context.Background())
		return nil
	})
}

// advanceClock sets the local Region's clock offset to the given number of days.
func advanceClock(name string, days int64) *action {
	return background(name, localRegion, func(e *execution) error {
		return e.node.AdvanceClock(context.Background(), days*(24*time.Hour).Milliseconds())
	})
}

func receive(index int) *action { return background("Receive", index, (*execution).receive) }

// sequence returns an action that performs several others without a pause, up to the first that fails.
func sequence(name string, steps ...*action) *action {
	return &action{name: name, do: func(e *execution, a *action) (any, error) {
		for i, step := range steps {
			r := e.state.after(step.named(fmt.Sprint(a.name, " ", i)))
			e.state = r.state
			if r.err != nil {
				return nil, r.err
			}
		}
		return nil, nil
	}}
}

// stateAfter returns the state after a history, or nil if the key rejects one of its writes.
func (c *catalog) stateAfter(history string) *checkpoint {
	var steps []*action
	for name := range strings.FieldsSeq(history) {
		if c.writes[name] == nil {
			return nil
		}
		steps = append(steps, c.writes[name])
	}
	r := c.state.after(sequence("history", steps...))
	if r.err != nil {
		return nil
	}
	return r.state
}

// sortedWrites returns the writes in the order of their names.
func (c *catalog) sortedWrites() (writes []*action) {
	for _, name := range slices.Sorted(maps.Keys(c.writes)) {
		writes = append(writes, c.writes[name])
	}
	return writes
}
