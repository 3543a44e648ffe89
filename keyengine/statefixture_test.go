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
func (w *stateFixture) store() {
	w.t.Helper()
	const here = "us-east-1"
	w.must(w.t, here, "CreateCustomKeyStore", `{"CustomKeyStoreName":"hsm","CloudHsmClusterId":"cluster-2abcdefghij","KeyStorePassword":"password","TrustAnchorCertificate":"cert"}`)
	w.must(w.t, here, "ConnectCustomKeyStore", `{"CustomKeyStoreId":"$hsm"}`)
	if _, err := w.finishStoreTransitions(w.at, ""); err != nil {
		w.t.Fatal(err)
	}
	w.must(w.t, here, "CreateKey", `{"Origin":"AWS_CLOUDHSM","CustomKeyStoreId":"$hsm"}`)
	w.must(w.t, here, "CreateAlias", `{"TargetKeyId":"$k1","AliasName":"alias/old"}`)
}

// replica replicates the key to eu-west-1, stopping early if state is Creating.
func (w *stateFixture) replica(state, spec string) {
	w.t.Helper()
	us, eu := w.byRegion["us-east-1"], w.byRegion["eu-west-1"]
	w.must(w.t, "us-east-1", "ReplicateKey", `{"KeyId":"$k1","ReplicaRegion":"eu-west-1"}`)
	if w.kind.role == "replica" {
		w.at = eu
	}
	if state == "Creating" {
		l, _ := us.view().Family(w.ref)
		if _, err := w.decide(eu, "", keyengine.ReceiveRecord{Record: l.Shared}); err != nil {
			w.t.Fatal(err)
		}
		return
	}
	w.converge(w.t)
	w.importMaterial("eu-west-1", spec)
	w.converge(w.t)
}

// importMaterial imports the material of an EXTERNAL key. A symmetric key also gets a second
// material that is pending rotation.
func (w *stateFixture) importMaterial(region, spec string) {
	w.t.Helper()
	if !w.kind.imported {
		return
	}
	const text = `{"KeyId":"$k1","ImportToken":"GA==","ExpirationModel":"KEY_MATERIAL_DOES_NOT_EXPIRE","EncryptedKeyMaterial":`
	w.must(w.t, region, "ImportKeyMaterial", text+`"AQ=="}`)
	if spec != "SYMMETRIC_DEFAULT" {
		return
	}
	kind := "NEW_KEY_MATERIAL"
	if region != "us-east-1" {
		kind = "EXISTING_KEY_MATERIAL"
	}
	w.must(w.t, region, "ImportKeyMaterial", text+`"Ag==","ImportType":"`+kind+`"}`)
}

func (w *stateFixture) enter(state string) {
	w.t.Helper()
	here := w.at.place.Region
	switch state {
	case "Disabled":
		w.must(w.t, here, "DisableKey", `{"KeyId":"$k1"}`)
	case "PendingDeletion", "PendingReplicaDeletion":
		w.must(w.t, here, "ScheduleKeyDeletion", `{"KeyId":"$k1"}`)
	case "PendingImport":
		w.must(w.t, here, "DeleteImportedKeyMaterial", `{"KeyId":"$k1"}`)
	case "Unavailable":
		w.must(w.t, here, "DisconnectCustomKeyStore", `{"CustomKeyStoreId":"$hsm"}`)
	case "Updating":
		w.must(w.t, "us-east-1", "UpdatePrimaryRegion", `{"KeyId":"$k1","PrimaryRegion":"eu-west-1"}`)
		if w.kind.role != "replica" {
			return
		}
		if _, err := w.sendRecord(w.byRegion["us-east-1"], w.at, w.ref, true); err != nil {
			w.t.Fatal(err)
		}
	}
}

// input returns a JSON request for op on the fixture's key.
func (w *stateFixture) input(op string) string {
	text := body(op)
	if w.kind.role == "managed" {
		text = strings.ReplaceAll(text, "alias/old", "alias/aws/s3")
	}
	return w.expand(strings.ReplaceAll(text, ":us-east-1:", ":"+w.at.place.Region+":"))
}
