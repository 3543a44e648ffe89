package region_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
)

var (
	sharedMaterial   = bytes.Repeat([]byte{9}, 32)
	sharedMaterialID = keyring.MaterialID(family.OriginExternal, seededID, sharedMaterial)
)

// accountKey is one account's key with origin EXTERNAL and the ID seededID. Its requests go to the leader.
type accountKey struct {
	fx      *fixture
	account string
}

// twoAccounts starts a Region, and creates the same key in two accounts. The first has imported sharedMaterial before
// the second had the key, so it uses the unscoped row, as every key of an older release does.
func twoAccounts(t *testing.T) (a, b accountKey) {
	fx := newFixtureWith(t, fixtureConfig{
		place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler),
	})
	fx.lead(0)
	a = fx.accountKey("111111111111")
	a.importShared()
	return a, fx.accountKey("222222222222")
}

func (fx *fixture) accountKey(account string) accountKey {
	k := accountKey{fx, account}
	request := &kmsapi.CreateKeyRequest{Origin: new(kmsapi.OriginType(family.OriginExternal))}
	if _, err := fx.nodes[0].Seed(fx.t.Context(), k.newCall(""), region.SeedKey{KeyID: seededID, Request: request}); err != nil {
		fx.t.Fatal(err)
	}
	return k
}

func (k accountKey) newCall(body string) *kmsapi.Call {
	return &kmsapi.Call{
		RequestID: "r-" + strconv.FormatInt(k.fx.calls.Add(1), 10),
		Caller:    kmsapi.Principal{Account: k.account, ARN: "arn:aws:iam::" + k.account + ":root"},
		Raw:       kmsapi.Raw{Body: []byte(body)},
	}
}

func (k accountKey) try(operation string, fields ...any) (any, error) {
	call := k.newCall(input(append(fields, "KeyId", seededID)...))
	return k.fx.dispatch(context.Background(), 0, operation, call)
}

func (k accountKey) must(operation string, fields ...any) any {
	k.fx.t.Helper()
	out, err := k.try(operation, fields...)
	if err != nil {
		k.fx.t.Fatalf("%s in account %s: %v", operation, k.account, err)
	}
	return out
}

// importFields returns the fields of a request that imports sharedMaterial.
func (k accountKey) importFields() []any {
	const algorithm = "RSAES_OAEP_SHA_256"
	var p kmsapi.GetParametersForImportResponse
	decode(k.fx.t, k.must("GetParametersForImport", "WrappingAlgorithm", algorithm, "WrappingKeySpec", "RSA_2048"), &p)
	return []any{
		"ImportToken", p.ImportToken, "EncryptedKeyMaterial", wrap(k.fx.t, algorithm, p.PublicKey, sharedMaterial),
		"ExpirationModel", "KEY_MATERIAL_DOES_NOT_EXPIRE",
	}
}

func (k accountKey) importShared() {
	k.fx.t.Helper()
	var out kmsapi.ImportKeyMaterialResponse
	decode(k.fx.t, k.must("ImportKeyMaterial", k.importFields()...), &out)
	if *out.KeyMaterialId != sharedMaterialID.String() {
		k.fx.t.Errorf("account %s got KeyMaterialId %s, want %s", k.account, *out.KeyMaterialId, sharedMaterialID)
	}
}

// wantUsable checks that exactly the given keys have stored material, and that each can unwrap it.
func wantUsable(t *testing.T, fx *fixture, keys ...accountKey) {
	t.Helper()
	for _, k := range keys {
		k.must("Encrypt", "Plaintext", []byte("x"))
	}
	leader := fx.nodes[0]
	if got := region.CheckRing(leader.Store, leader.Ring); got != (region.RingCheck{Unwrapped: len(keys)}) {
		t.Errorf("CheckRing returned %+v for %d keys", got, len(keys))
	}
	view := keyengine.NewView(leader.Store, place)
	for ref, id := range view.Materials() {
		if _, _, ok := view.Secret(id); !ok {
			t.Errorf("the material of %s is missing", ref)
		}
	}
	stored := 0
	for range view.Leaves() {
		stored++
	}
	if stored != len(keys) {
		t.Errorf("%d materials are stored for %d keys", stored, len(keys))
	}
}

func TestAccountsImportSameMaterial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := twoAccounts(t)
		b.importShared()
		wantUsable(t, a.fx, a, b)
		a.importShared()
		b.importShared()
		wantUsable(t, a.fx, a, b)
		b.must("DeleteImportedKeyMaterial")
		wantUsable(t, a.fx, a)
		b.importShared()
		a.must("DeleteImportedKeyMaterial")
		wantUsable(t, a.fx, b)
		a.importShared() // now both are scoped
		b.must("DeleteImportedKeyMaterial")
		wantUsable(t, a.fx, a)
		a.must("DeleteImportedKeyMaterial")
		wantUsable(t, a.fx)
	})
}

// overwriteAsLevel16 logs the import of an older release, which stores k's material in the unscoped row.
func (k accountKey) overwriteAsLevel16() {
	t, leader := k.fx.t, k.fx.nodes[0]
	ref := keyengine.Ref{Account: k.account, KeyID: seededID}
	k.importShared()
	leaf, wrapped, _ := keyengine.NewView(leader.Store, place).KeySecret(ref, sharedMaterialID)
	binding := keyring.Binding{
		Partition: place.Partition, Account: k.account, KeyID: seededID, ID: sharedMaterialID, Spec: "SYMMETRIC_DEFAULT",
	}
	wrapped, err := leader.Ring.Rewrap(bytes.NewReader(make([]byte, 12)), leaf, leaf+1, binding, wrapped)
	if err != nil {
		t.Fatal(err)
	}
	events := []eventlog.Event{
		codec.Encode(keyengine.FamilyEvent{Ref: ref, Event: family.MaterialPlaced{Import: family.Import{ID: sharedMaterialID}}}),
		codec.Encode(keyengine.LeavesPassed{Next: leaf + 2}),
	}
	record := &eventlog.Record{
		Version: eventlog.RecordVersion, Term: leader.Log.Leadership().Term, At: leader.Now(),
		Events: events, Commands: []eventlog.Command{{Events: len(events)}},
	}
	secret := eventlog.Secret{ID: sharedMaterialID, Leaf: leaf + 1, Wrapped: wrapped}
	if _, err := leader.Log.Append(t.Context(), codec.EncodeEntry(record, []eventlog.Secret{secret})); err != nil {
		t.Fatal(err)
	}
}

// An older release may have left two keys with one row, which only the second of them can unwrap.
func TestOverwrittenImportIsRepaired(t *testing.T) {
	for name, repair := range map[string]func(t *testing.T, broken, intact accountKey){
		"reimport": func(t *testing.T, broken, intact accountKey) {
			broken.importShared()
			wantUsable(t, broken.fx, broken, intact)
		},
		"delete the broken material": func(t *testing.T, broken, intact accountKey) {
			broken.must("DeleteImportedKeyMaterial")
			wantUsable(t, broken.fx, intact)
		},
		"delete the intact material, and reimport": func(t *testing.T, broken, intact accountKey) {
			intact.must("DeleteImportedKeyMaterial")
			broken.importShared()
			wantUsable(t, broken.fx, broken)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b := twoAccounts(t)
				b.overwriteAsLevel16()
				if _, err := a.try("Encrypt", "Plaintext", []byte("x")); !errors.Is(err, keyring.ErrUnwrap) {
					t.Fatalf("the overwritten key returned %v", err)
				}
				repair(t, a, b)
			})
		})
	}
}
