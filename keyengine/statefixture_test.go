package keyengine_test

import (
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
)

// keyKind selects a table in kinds.txt by the key's role, origin and spec.
type keyKind struct {
	role     string // "single", "primary", "replica", "managed" or "stored"
	imported bool
	spec     string // key spec; if empty, chosen to suit each operation
}

// states returns the key states that this kind of key can reach.
func (k keyKind) states() []string {
	states := []string{"Enabled", "Disabled", "PendingDeletion"}
	if k.role == "managed" {
		return states[:1]
	}
	if k.role == "primary" {
		states = append(states, "PendingReplicaDeletion")
	}
	if k.imported {
		states = append(states, "PendingImport")
	}
	if k.role == "replica" {
		states = append(states, "Creating")
	}
	switch k.role {
	case "stored":
		states = append(states, "Unavailable")
	case "primary", "replica":
		states = append(states, "Updating")
	}
	return states
}

// stateFixture is a fixture whose key $k1 is in a chosen key state in one Region.
type stateFixture struct {
	*fixture
	t    tb
	at   *testRegion
	kind keyKind
	ref  keyengine.Ref
}

// newStateFixture creates a key of the given kind that suits op, and moves it into the given key
// state.
func newStateFixture(t tb, kind keyKind, state, op string) *stateFixture {
	t.Helper()
	w := &stateFixture{fixture: newFixture("us-east-1", "eu-west-1"), t: t, kind: kind}
	w.at = w.byRegion["us-east-1"]
	if kind.role == "managed" {
		if _, err := w.createManaged(w.at, "alias/aws/s3"); err != nil {
			t.Fatal(err)
		}
		return w
	}
	if kind.role == "stored" {
		w.store()
		w.enter(state)
		return w
	}
	spec, usage := kindFor(op)
	if kind.spec != "" {
		spec, usage = kind.spec, "SIGN_VERIFY"
	}
	origin := "AWS_KMS"
	if kind.imported {
		origin = "EXTERNAL"
		if s, _ := keyspec.Lookup(spec); !s.Importable { // the spec is not importable, so use a symmetric key instead
			spec, usage = kindFor("Encrypt")
		}
	}
	w.must(t, "us-east-1", "CreateKey", fmt.Sprintf(`{"MultiRegion":%t,"Origin":%q,"KeySpec":%q,"KeyUsage":%q}`, kind.role != "single", origin, spec, usage))
	w.ref = keyengine.Ref{Account: account, KeyID: w.names["$k1"]}
	w.importMaterial("us-east-1", spec)
	if kind.role != "single" && (kind.role != "primary" || state != "PendingDeletion") {
		w.replica(state, spec)
	}
	w.must(t, w.at.place.Region, "CreateAlias", `{"TargetKeyId":"$k1","AliasName":"alias/old"}`)
	w.enter(state)
	return w
}

// store creates the key in a connected CloudHSM key store.
func (f *stateFixture) store() {
	f.t.Helper()
	const here = "us-east-1"
	f.must(f.t, here, "CreateCustomKeyStore", `{"CustomKeyStoreName":"hsm","CloudHsmClusterId":"cluster-2abcdefghij","KeyStorePassword":"password","TrustAnchorCertificate":"cert"}`)
	f.must(f.t, here, "ConnectCustomKeyStore", `{"CustomKeyStoreId":"$hsm"}`)
	if _, err := f.finishStoreTransitions(f.at, ""); err != nil {
		f.t.Fatal(err)
	}
	f.must(f.t, here, "CreateKey", `{"Origin":"AWS_CLOUDHSM","CustomKeyStoreId":"$hsm"}`)
	f.must(f.t, here, "CreateAlias", `{"TargetKeyId":"$k1","AliasName":"alias/old"}`)
}

// replica replicates the key to eu-west-1, stopping early if state is Creating.
func (f *stateFixture) replica(state, spec string) {
	f.t.Helper()
	us, eu := f.byRegion["us-east-1"], f.byRegion["eu-west-1"]
	f.must(f.t, "us-east-1", "ReplicateKey", `{"KeyId":"$k1","ReplicaRegion":"eu-west-1"}`)
	if f.kind.role == "replica" {
		f.at = eu
	}
	if state == "Creating" {
		l, _ := us.view().Family(f.ref)
		if _, err := f.decide(eu, "", keyengine.ReceiveRecord{Record: l.Record}); err != nil {
			f.t.Fatal(err)
		}
		return
	}
	f.converge(f.t)
	f.importMaterial("eu-west-1", spec)
	f.converge(f.t)
}

// importMaterial imports the material of an EXTERNAL key. A symmetric key also gets a second
// material that is pending rotation.
func (f *stateFixture) importMaterial(region, spec string) {
	f.t.Helper()
	if !f.kind.imported {
		return
	}
	const text = `{"KeyId":"$k1","ImportToken":"GA==","ExpirationModel":"KEY_MATERIAL_DOES_NOT_EXPIRE","EncryptedKeyMaterial":`
	f.must(f.t, region, "ImportKeyMaterial", text+`"AQ=="}`)
	if spec != "SYMMETRIC_DEFAULT" {
		return
	}
	kind := "NEW_KEY_MATERIAL"
	if region != "us-east-1" {
		kind = "EXISTING_KEY_MATERIAL"
	}
	f.must(f.t, region, "ImportKeyMaterial", text+`"Ag==","ImportType":"`+kind+`"}`)
}

func (f *stateFixture) enter(state string) {
	f.t.Helper()
	here := f.at.place.Region
	switch state {
	case "Disabled":
		f.must(f.t, here, "DisableKey", `{"KeyId":"$k1"}`)
	case "PendingDeletion", "PendingReplicaDeletion":
		f.must(f.t, here, "ScheduleKeyDeletion", `{"KeyId":"$k1"}`)
	case "PendingImport":
		f.must(f.t, here, "DeleteImportedKeyMaterial", `{"KeyId":"$k1"}`)
	case "Unavailable":
		f.must(f.t, here, "DisconnectCustomKeyStore", `{"CustomKeyStoreId":"$hsm"}`)
	case "Updating":
		f.must(f.t, "us-east-1", "UpdatePrimaryRegion", `{"KeyId":"$k1","PrimaryRegion":"eu-west-1"}`)
		if f.kind.role != "replica" {
			return
		}
		if _, err := f.sendRecord(f.byRegion["us-east-1"], f.at, f.ref, true); err != nil {
			f.t.Fatal(err)
		}
	}
}

// input returns a JSON request for op on the fixture's key.
func (f *stateFixture) input(op string) string {
	text := body(op)
	if f.kind.role == "managed" {
		text = strings.ReplaceAll(text, "alias/old", "alias/aws/s3")
	}
	return f.expand(strings.ReplaceAll(text, ":us-east-1:", ":"+f.at.place.Region+":"))
}
