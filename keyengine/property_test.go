package keyengine_test

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// mutations returns the mutating operations that TestRandomHistories chooses from.
func mutations() []string {
	return []string{
		"CreateKey", "EnableKey", "DisableKey", "UpdateKeyDescription", "ScheduleKeyDeletion", "CancelKeyDeletion",
		"CreateAlias", "UpdateAlias", "DeleteAlias", "TagResource", "UntagResource", "PutKeyPolicy", "ReplicateKey",
		"UpdatePrimaryRegion", "RotateKeyOnDemand", "ImportKeyMaterial", "DeleteImportedKeyMaterial", "EnableKeyRotation", "DisableKeyRotation",
		"CreateGrant", "RetireGrant", "RevokeGrant",
	}
}

// randomBody returns a random JSON request for op that is usually valid.
func randomBody(t *rapid.T, fx *fixture, op string) string {
	key := fmt.Sprintf("$k%d", rapid.IntRange(1, min(3, fx.keys)).Draw(t, "key"))
	region := rapid.SampledFrom(append(fx.regions(), "eu-north-1")).Draw(t, "region")
	alias := rapid.SampledFrom([]string{"alias/a", "alias/b", "alias/c"}).Draw(t, "alias")
	switch op {
	case "CreateKey":
		kind := rapid.SampledFrom([]string{
			`"KeySpec":"SYMMETRIC_DEFAULT"`, `"KeySpec":"ECC_NIST_P256","KeyUsage":"SIGN_VERIFY"`,
			`"KeySpec":"HMAC_256","KeyUsage":"GENERATE_VERIFY_MAC"`, `"KeySpec":"RSA_2048"`,
		}).Draw(t, "kind")
		origin := rapid.SampledFrom([]string{"AWS_KMS", "EXTERNAL"}).Draw(t, "origin")
		return fmt.Sprintf(`{"MultiRegion":%t,"Origin":%q,%s}`, rapid.Bool().Draw(t, "multi"), origin, kind)
	case "ImportKeyMaterial":
		b := base64.StdEncoding.EncodeToString([]byte{byte(rapid.IntRange(1, 3).Draw(t, "bytes"))})
		until := rapid.SampledFrom([]string{`"ExpirationModel":"KEY_MATERIAL_DOES_NOT_EXPIRE"`, fmt.Sprintf(`"ValidTo":%d`, fx.now/1000+3*day/1000)}).Draw(t, "until")
		kind := rapid.SampledFrom([]string{``, `,"ImportType":"NEW_KEY_MATERIAL"`, `,"ImportType":"EXISTING_KEY_MATERIAL","KeyMaterialDescription":"d"`}).Draw(t, "type")
		return fmt.Sprintf(`{"KeyId":%q,"ImportToken":"GA==","EncryptedKeyMaterial":%q,%s%s}`, importedKey(key), b, until, kind)
	case "DeleteImportedKeyMaterial":
		if name := rapid.SampledFrom([]string{"", "$i01", "$i02", "$i03"}).Draw(t, "which"); fx.names[name] != "" {
			return fmt.Sprintf(`{"KeyId":%q,"KeyMaterialId":%q}`, importedKey(key), name)
		}
		return fmt.Sprintf(`{"KeyId":%q}`, importedKey(key))
	case "CreateAlias", "UpdateAlias":
		return fmt.Sprintf(`{"AliasName":%q,"TargetKeyId":%q}`, alias, key)
	case "DeleteAlias":
		return fmt.Sprintf(`{"AliasName":%q}`, alias)
	case "ScheduleKeyDeletion":
		return fmt.Sprintf(`{"KeyId":%q,"PendingWindowInDays":%d}`, key, rapid.IntRange(6, 9).Draw(t, "days"))
	case "ReplicateKey":
		return fmt.Sprintf(`{"KeyId":%q,"ReplicaRegion":%q,"Description":"r","Tags":[{"TagKey":"x","TagValue":"y"}]}`, key, region)
	case "UpdatePrimaryRegion":
		return fmt.Sprintf(`{"KeyId":%q,"PrimaryRegion":%q}`, key, region)
	case "EnableKeyRotation":
		return fmt.Sprintf(`{"KeyId":%q,"RotationPeriodInDays":90}`, key)
	case "TagResource":
		return fmt.Sprintf(`{"KeyId":%q,"Tags":[{"TagKey":%q,"TagValue":"v"}]}`, key, alias)
	case "UntagResource":
		return fmt.Sprintf(`{"KeyId":%q,"TagKeys":[%q]}`, key, alias)
	case "UpdateKeyDescription":
		return fmt.Sprintf(`{"KeyId":%q,"Description":%q}`, key, alias)
	case "CreateGrant":
		grantee := rapid.SampledFrom([]string{alice, bob}).Draw(t, "grantee")
		constraints := rapid.SampledFrom([]string{`{}`, `{"EncryptionContextEquals":{"a":"b"}}`, `{"EncryptionContextSubset":{"a":"b"}}`}).Draw(t, "constraints")
		return fmt.Sprintf(`{"KeyId":%q,"GranteePrincipal":%q,"RetiringPrincipal":%q,"Operations":["Decrypt"],"Name":"n","Constraints":%s}`, key, grantee, bob, constraints)
	case "RetireGrant", "RevokeGrant":
		key, id := anyGrant(t, fx.byRegion["us-east-1"])
		return fmt.Sprintf(`{"KeyId":"arn:aws:kms:us-east-1:%s:key/%s","GrantId":%q}`, account, key, id)
	case "PutKeyPolicy":
		return fmt.Sprintf(`{"KeyId":%q,"Policy":"%s"}`, key, anyPolicy)
	}
	return fmt.Sprintf(`{"KeyId":%q}`, key)
}

// importedKey biases a random key choice toward $k3, the key with imported material.
func importedKey(key string) string {
	if key == "$k2" {
		return key
	}
	return "$k3"
}

// TestRandomHistories applies random requests, replication messages and clock advances to three
// Regions. Decide must be deterministic and free of side effects, replaying the log must reproduce
// the rows, indexes and secrets must match the keys, and events must survive an encoding round
// trip.
func TestRandomHistories(t *testing.T) {
	seen := map[string]int{}
	rapid.Check(t, func(rt *rapid.T) {
		w := newFixture("us-east-1", "eu-west-1", "ap-southeast-2")
		w.watch = func(r *testRegion, c keyengine.Command, f keyengine.Facts) { checkDeterministic(rt, r, c, f) }
		w.must(rt, "us-east-1", "CreateKey", `{"MultiRegion":true}`)
		w.must(rt, "us-east-1", "CreateKey", `{}`)
		w.must(rt, "us-east-1", "CreateKey", `{"MultiRegion":true,"Origin":"EXTERNAL"}`)
		w.must(rt, "us-east-1", "ImportKeyMaterial", fmt.Sprintf(`{"KeyId":"$k3","ImportToken":"GA==","EncryptedKeyMaterial":"AQ==","ValidTo":%d}`, start/1000+5*day/1000))
		w.must(rt, "us-east-1", "ReplicateKey", `{"KeyId":"$k3","ReplicaRegion":"eu-west-1"}`)
		w.must(rt, "us-east-1", "CreateAlias", `{"AliasName":"alias/a","TargetKeyId":"$k1"}`)
		w.must(rt, "us-east-1", "ReplicateKey", `{"KeyId":"$k1","ReplicaRegion":"eu-west-1"}`)
		for range rapid.IntRange(20, 60).Draw(rt, "steps") {
			randomStep(rt, w)
		}
		w.check(rt)
		w.converge(rt)
		w.check(rt)
		checkEventsSurvive(rt, w, seen)
	})
	for _, name := range []string{
		"KeyDeleted", "ReplicaCreated", "ReplicaCompleted", "MemberGone", "HandoffBegun", "PrimaryTaken",
		"RotationStarted", "RotationActivated", "AliasUpdated", "AliasDeleted", "TagsChanged", "PolicyPut",
		"GrantCreated", "GrantRetired", "GrantRevoked", "KeyUsed",
		"MaterialAdded", "MaterialRemoved", "MaterialPlaced", "MaterialErased", "ImportAwaited",
	} {
		if seen[name] == 0 {
			t.Errorf("no run produced a %s event: the generator lacks coverage", name)
		}
	}
}

func randomStep(t *rapid.T, fx *fixture) {
	site := func(label string) *testRegion { return fx.byRegion[rapid.SampledFrom(fx.regions()).Draw(t, label)] }
	switch rapid.IntRange(0, 14).Draw(t, "kind") {
	case 0:
		fx.now += int64(rapid.SampledFrom([]int{1_000, 60_000, 8 * day, 91 * day}).Draw(t, "wait"))
	case 1:
		_, err := fx.runDue(site("due"))
		checkClientError(t, err)
	case 2, 3:
		randomMessage(t, fx, site("from"), site("to"))
	case 4:
		fx.converge(t)
	case 5: // this case and the next two run sequences that rarely occur by chance
		fx.converge(t)
		to := rapid.SampledFrom(fx.regions()).Draw(t, "to")
		for _, at := range fx.regions() {
			_, _, err := fx.call(fx.byRegion[at], account, "UpdatePrimaryRegion", fx.expand(`{"KeyId":"$k1","PrimaryRegion":"`+to+`"}`))
			checkClientError(t, err)
		}
	case 6:
		at := site("ends")
		_, _, err := fx.call(at, account, "ScheduleKeyDeletion", fx.expand(`{"KeyId":"$k1","PendingWindowInDays":7}`))
		checkClientError(t, err)
		fx.now += 7 * day
		_, err = fx.runDue(at)
		checkClientError(t, err)
	case 7:
		at := fx.byRegion["us-east-1"]
		for _, op := range []string{"CreateGrant", rapid.SampledFrom([]string{"RetireGrant", "RevokeGrant"}).Draw(t, "end")} {
			_, _, err := fx.call(at, account, op, fx.expand(randomBody(t, fx, op)))
			checkClientError(t, err)
		}
	case 8:
		_, err := fx.decide(site("used"), "", randomUses(t, fx))
		checkClientError(t, err)
	case 9:
		randomImports(t, fx)
	default:
		op := rapid.SampledFrom(mutations()).Draw(t, "op")
		at := fx.byRegion["us-east-1"] // the keys are created here, so most requests elsewhere fail
		if rapid.IntRange(0, 2).Draw(t, "elsewhere") == 0 {
			at = site("at")
		}
		_, _, err := fx.call(at, account, op, fx.expand(randomBody(t, fx, op)))
		checkClientError(t, err)
	}
}

// randomImports imports a second key material, sometimes rotates to it, and then deletes it.
func randomImports(t *rapid.T, fx *fixture) {
	call := func(region, op, more string) {
		body := fx.expand(`{"KeyId":"$k3"` + more + `}`)
		_, _, err := fx.call(fx.byRegion[region], account, op, body)
		checkClientError(t, err)
	}
	const forever = `,"ImportToken":"GA==","ExpirationModel":"KEY_MATERIAL_DOES_NOT_EXPIRE","EncryptedKeyMaterial":`
	call("us-east-1", "ImportKeyMaterial", forever+`"AQ=="`)
	call("us-east-1", "ImportKeyMaterial", forever+`"Ag==","ImportType":"NEW_KEY_MATERIAL"`)
	if rapid.Bool().Draw(t, "bring") {
		fx.converge(t)
		call("eu-west-1", "ImportKeyMaterial", forever+`"Ag=="`)
	}
	if rapid.Bool().Draw(t, "rotate") {
		fx.converge(t)
		call("us-east-1", "RotateKeyOnDemand", "")
	}
	call("us-east-1", "DeleteImportedKeyMaterial", `,"KeyMaterialId":"$i02"`)
}

func randomMessage(t *rapid.T, fx *fixture, from, to *testRegion) {
	var refs []keyengine.Ref
	for ref := range from.view().Families() {
		refs = append(refs, ref)
	}
	if len(refs) == 0 || from == to {
		return
	}
	ref := rapid.SampledFrom(refs).Draw(t, "ref")
	var err error
	if l, _ := from.view().Family(ref); rapid.Bool().Draw(t, "record") || family.SendsStatusTo(from.place.Region, l) != to.place.Region {
		if !l.Record.Multi {
			return // single-Region keys are never replicated
		}
		_, err = fx.sendRecord(from, to, ref, rapid.Bool().Draw(t, "secrets"))
	} else {
		_, err = fx.sendStatus(from, to, ref)
	}
	checkClientError(t, err)
}

// checkClientError fails the test unless err is nil or an API error other than
// KMSInternalException.
func checkClientError(t tb, err error) {
	t.Helper()
	var f *kmsapi.Error
	if err != nil && !errors.As(err, &f) {
		t.Fatalf("not an API error: %v", err)
	}
	if f != nil && f.Code == kmsapi.KMSInternalException {
		t.Fatalf("internal: %v", f)
	}
}

// checkDeterministic runs Decide twice and checks that the results match and the rows are
// unchanged.
func checkDeterministic(t tb, r *testRegion, c keyengine.Command, f keyengine.Facts) {
	before := dump(r.rows)
	first, err1 := keyengine.Decide(r.view(), f, c)
	second, err2 := keyengine.Decide(r.view(), f, c)
	if fmt.Sprint(err1) != fmt.Sprint(err2) || !slices.EqualFunc(first.Events, second.Events, sameEvent) {
		t.Fatalf("%s is not deterministic: %v, %v", c.Operation(), err1, err2)
	}
	if dump(r.rows) != before {
		t.Fatalf("%s: Decide modified the rows", c.Operation())
	}
}

func sameEvent(a, b keyengine.Event) bool {
	x, y := codec.Encode(a), codec.Encode(b)
	return x.Type == y.Type && x.Version == y.Version && bytes.Equal(x.Body, y.Body)
}

func checkEventsSurvive(t tb, fx *fixture, seen map[string]int) {
	for _, name := range fx.regions() {
		for _, e := range fx.byRegion[name].log {
			back, err := codec.Decode(codec.Encode(e))
			if err != nil {
				t.Fatal(err)
			}
			if !sameEvent(e, back) {
				t.Fatalf("%T changed in an encoding round trip", e)
			}
			seen[codec.Name(codec.Encode(e))]++
		}
	}
}

// FuzzDecide passes arbitrary JSON to each operation. The engine must return an API error or a
// decision that preserves the state invariants.
func FuzzDecide(f *testing.F) {
	var ops []string
	for op := range kmsapi.Operations() {
		ops = append(ops, op.Name)
	}
	for i, op := range ops {
		f.Add(uint8(i), []byte(body(op)))
	}
	f.Add(uint8(0), []byte(`{"KeyId":"arn:aws:kms:us-east-1:111122223333:key/$k1","Limit":1,"Marker":"g2A"}`))
	f.Fuzz(func(t *testing.T, n uint8, input []byte) {
		op := ops[int(n)%len(ops)]
		w := newFixture("us-east-1")
		at := w.byRegion["us-east-1"]
		w.must(t, "us-east-1", "CreateKey", `{"MultiRegion":true}`)
		w.must(t, "us-east-1", "CreateKey", `{}`)
		w.must(t, "us-east-1", "CreateAlias", `{"AliasName":"alias/old","TargetKeyId":"$k1"}`)
		_, _, err := w.call(at, account, op, w.expand(string(input)))
		if !errors.Is(err, errUnsupportedOp) {
			checkClientError(t, err)
		}
		w.check(t)
	})
}
