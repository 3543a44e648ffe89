package keyengine_test

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	alice = "arn:aws:iam::111122223333:user/alice"
	bob   = "arn:aws:iam::111122223333:role/team/bob"
)

// renameGrant points the latest $gN placeholder at a named grant's derived ID, unless that ID
// already has a placeholder.
func (fx *fixture) renameGrant(id string) {
	newest := fmt.Sprintf("$g%d", fx.grants)
	delete(fx.names, newest)
	for _, known := range fx.names {
		if known == id {
			return
		}
	}
	fx.names[newest] = id
}

func (fx *fixture) newGrantID() string {
	fx.grants++
	sum := sha256.Sum256(fmt.Append(nil, "grant", fx.grants))
	id := hex.EncodeToString(sum[:])
	fx.names[fmt.Sprintf("$g%d", fx.grants)] = id
	return id
}

// grant adds the grant $g1 to the key $k1 directly, bypassing key state checks.
func (fx *fixture) grant(at *testRegion) {
	e := keyengine.GrantCreated{
		Account: account, KeyID: fx.names["$k1"], GrantID: fx.newGrantID(),
		Grant: keyengine.Grant{CreatedAt: fx.now, Issuer: account, Grantee: alice, Retiring: bob, Operations: []string{"Decrypt"}, Name: "first"},
	}
	keyengine.Evolve(at.rows, at.place, e)
	at.log = append(at.log, e)
}

// parseToken decodes the tests' fake grant tokens, which have the form <account>/<key id>/<grant
// id>.
func parseToken(token *string) *keyengine.GrantRef {
	if token == nil {
		return nil
	}
	part := strings.SplitN(*token+"//", "/", 3)
	return &keyengine.GrantRef{Key: keyengine.Ref{Account: part[0], KeyID: part[1]}, ID: strings.TrimRight(part[2], "/")}
}

// checkGrants verifies that the grant indexes and counters match the stored grants.
func checkGrants(t tb, r *testRegion) {
	t.Helper()
	want := map[string]string{} // expected index rows
	count := map[string]uint64{}
	named := 0
	for k, v := range r.rows.Scan([]byte("g/"), nil) {
		part := strings.Split(string(k), "/")
		if len(part) != 4 || len(part[1]) != len(account) {
			continue
		}
		var g keyengine.Grant
		if err := canonical.Unmarshal(v, &g); err != nil {
			t.Fatalf("%q: %v", k, err)
		}
		key, id := part[1]+"/"+part[2], part[3]
		want["g/to/"+key+"/"+g.Grantee+"|"+id] = ""
		if g.Retiring != "" {
			want["g/by/"+g.Retiring+"|"+key+"/"+id] = ""
		}
		if g.Name != "" {
			named++
			want["g/same "+id] = ""
		}
		gone, _ := r.rows.Get([]byte("g/gone"))
		if _, ok := r.rows.Get([]byte("k/" + key)); ok {
			count[key]++
		} else if !bytes.Contains(gone, []byte(key)) {
			t.Errorf("%s: a grant outlived its key: %q", r.place.Region, k)
		}
	}
	got := map[string]string{}
	for _, prefix := range []string{"g/to/", "g/by/", "g/same/"} {
		for k, v := range r.rows.Scan([]byte(prefix), nil) {
			if prefix == "g/same/" {
				k, v = append([]byte("g/same "), v...), nil
			}
			got[string(k)] = string(v)
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%s: indexes of grants are\n%q, want\n%q", r.place.Region, got, want)
	}
	for k, v := range r.rows.Scan([]byte("c/grants/"), nil) {
		key := string(bytes.TrimPrefix(k, []byte("c/grants/")))
		if binary.BigEndian.Uint64(v) != count[key] {
			t.Errorf("%s: %q counts %x grants, there are %d", r.place.Region, k, v, count[key])
		}
		delete(count, key)
	}
	if len(count) > 0 {
		t.Errorf("%s: grants that are not counted: %v", r.place.Region, count)
	}
}

// anyGrant picks a random grant in the Region, or returns a nonexistent grant ID if there is none.
func anyGrant(t *rapid.T, r *testRegion) (keyID, grantID string) {
	var grants [][]string
	for k := range r.rows.Scan([]byte("g/"+account+"/"), nil) {
		grants = append(grants, strings.Split(string(k), "/")[2:])
	}
	if len(grants) == 0 {
		return "$k1", strings.Repeat("0", 64)
	}
	g := rapid.SampledFrom(grants).Draw(t, "grant")
	return g[0], g[1]
}

func TestGrantsPerKey(t *testing.T) {
	w := newFixture("us-east-1")
	w.must(t, "us-east-1", "CreateKey", `{}`)
	w.must(t, "us-east-1", "CreateKey", `{}`)
	const grant = `{"KeyId":"$k1","GranteePrincipal":"` + alice + `","Operations":["Decrypt"],"Name":"%s"}`
	w.must(t, "us-east-1", "CreateGrant", fmt.Sprintf(grant, "first"))
	count := []byte("c/grants/" + account + "/" + w.names["$k1"])
	rows := w.byRegion["us-east-1"].rows
	rows.Put(count, binary.BigEndian.AppendUint64(nil, keyengine.MaxGrantsPerKey))
	wantLimit(t, w, "CreateGrant", fmt.Sprintf(grant, "second"))
	w.must(t, "us-east-1", "CreateGrant", fmt.Sprintf(grant, "first")) // an existing named grant does not hit the limit
	w.must(t, "us-east-1", "CreateGrant", strings.Replace(fmt.Sprintf(grant, "first"), "$k1", "$k2", 1))
	w.must(t, "us-east-1", "RevokeGrant", `{"KeyId":"$k1","GrantId":"$g1"}`)
	w.must(t, "us-east-1", "CreateGrant", fmt.Sprintf(grant, "second"))
	if v, _ := rows.Get(count); binary.BigEndian.Uint64(v) != keyengine.MaxGrantsPerKey {
		t.Errorf("grant count after one revocation and one creation: %x", v)
	}
}

// manyGrants gives $k1 more grants than one log record can remove, and then deletes the key.
func manyGrants(t *testing.T, fx *fixture, region string) {
	t.Helper()
	for range 300 {
		fx.must(t, region, "CreateGrant", `{"KeyId":"$k1","GranteePrincipal":"`+alice+`","RetiringPrincipal":"`+bob+`","Operations":["Decrypt"]}`)
	}
	fx.must(t, region, "ScheduleKeyDeletion", `{"KeyId":"$k1","PendingWindowInDays":7}`)
	fx.now += 7 * day
	if _, err := fx.runDue(fx.byRegion[region]); err != nil {
		t.Fatal(err)
	}
	fx.check(t)
}

func grantRows(r *testRegion) int {
	n := 0
	for range r.rows.Scan([]byte("g/"), nil) {
		n++
	}
	return n
}

// TestDeletedKeyGrantsAreSwept checks that a deleted key's grants are unreachable at once and that
// later commands remove their rows.
func TestDeletedKeyGrantsAreSwept(t *testing.T) {
	w := newFixture("us-east-1")
	s := w.byRegion["us-east-1"]
	w.must(t, "us-east-1", "CreateKey", `{}`)
	manyGrants(t, w, "us-east-1")
	if n := grantRows(s); n != 1+44*3 {
		t.Errorf("%d rows of grants after the deletion", n)
	}
	reply, _, err := w.call(s, account, "ListRetirableGrants", `{"RetiringPrincipal":"`+bob+`"}`)
	if got, want := asJSON(t, reply), `{"Grants":[],"Truncated":false,"GrantCount":0}`; err != nil || got != want {
		t.Errorf("bob may retire %s, %v", got, err)
	}
	if code := mustFail(t, w, "us-east-1", "ListGrants", `{"KeyId":"$k1"}`); code != kmsapi.NotFoundException {
		t.Errorf("grants of a deleted key: %s", code)
	}
	for commands := 0; grantRows(s) > 0; commands++ {
		if commands > 6 {
			t.Fatalf("%d rows of grants after %d commands", grantRows(s), commands)
		}
		evolveCommand(s.rows, w.now, nil, "SeePeer", nil)
		checkGrants(t, s)
	}
}

// TestRecreatedReplicaHasNoGrants checks that a re-created replica does not inherit the deleted
// replica's grants.
func TestRecreatedReplicaHasNoGrants(t *testing.T) {
	w := newFixture("us-east-1", "eu-west-1")
	w.must(t, "us-east-1", "CreateKey", `{"MultiRegion":true}`)
	w.must(t, "us-east-1", "ReplicateKey", `{"KeyId":"$k1","ReplicaRegion":"eu-west-1"}`)
	w.converge(t)
	manyGrants(t, w, "eu-west-1")
	w.converge(t)
	w.must(t, "us-east-1", "ReplicateKey", `{"KeyId":"$k1","ReplicaRegion":"eu-west-1"}`)
	w.converge(t)
	w.must(t, "eu-west-1", "DescribeKey", `{"KeyId":"$k1"}`)
	if n := grantRows(w.byRegion["eu-west-1"]); n != 0 {
		t.Errorf("the new replica begins with %d rows of grants", n)
	}
	w.check(t)
}

// grantTable lists the operations that a grant may include for each key spec and usage, in addition
// to DescribeKey, CreateGrant and RetireGrant.
const grantTable = `
SYMMETRIC_DEFAULT     ENCRYPT_DECRYPT     Encrypt Decrypt ReEncryptFrom ReEncryptTo GenerateDataKey GenerateDataKeyWithoutPlaintext GenerateDataKeyPair GenerateDataKeyPairWithoutPlaintext
RSA_2048              ENCRYPT_DECRYPT     Encrypt Decrypt ReEncryptFrom ReEncryptTo GetPublicKey
RSA_2048              SIGN_VERIFY         Sign Verify GetPublicKey
ECC_NIST_P256         SIGN_VERIFY         Sign Verify GetPublicKey
ECC_NIST_P256         KEY_AGREEMENT       DeriveSharedSecret GetPublicKey
ECC_NIST_EDWARDS25519 SIGN_VERIFY         Sign Verify GetPublicKey
ML_DSA_44             SIGN_VERIFY         Sign Verify GetPublicKey
ML_KEM_768            ENCAPSULATE_DECAPSULATE Encapsulate Decapsulate GetPublicKey
HMAC_256              GENERATE_VERIFY_MAC GenerateMac VerifyMac
`

func TestGrantOperations(t *testing.T) {
	all := strings.Fields(`Decrypt Encrypt GenerateDataKey GenerateDataKeyWithoutPlaintext ReEncryptFrom ReEncryptTo Sign Verify GetPublicKey
		CreateGrant RetireGrant DescribeKey GenerateDataKeyPair GenerateDataKeyPairWithoutPlaintext GenerateMac VerifyMac DeriveSharedSecret
		Encapsulate Decapsulate`)
	for line := range strings.Lines(strings.TrimSpace(grantTable)) {
		cells := strings.Fields(line)
		spec, ok := keyspec.Lookup(cells[0])
		if !ok {
			t.Fatalf("no spec %s", cells[0])
		}
		valid := append(cells[2:], "DescribeKey", "CreateGrant", "RetireGrant")
		for _, op := range all {
			if got, want := keyengine.Grantable(op, spec.Class, cells[1]), slices.Contains(valid, op); got != want {
				t.Errorf("%s %s: %s is %t, want %t", cells[0], cells[1], op, got, want)
			}
		}
	}
}

func TestGrantAllows(t *testing.T) {
	pair := func(name, value string) keyengine.Pair { return keyengine.Pair{Name: name, Value: value} }
	ops := []string{"Decrypt", "DescribeKey", "CreateGrant"}
	plain := keyengine.Grant{Operations: ops}
	equals := keyengine.Grant{Operations: ops, Equals: []keyengine.Pair{pair("Dept", "IT"), pair("a", "1")}}
	subset := keyengine.Grant{Operations: ops, Subset: []keyengine.Pair{pair("Dept", "IT")}}
	both := keyengine.Grant{Operations: ops, Equals: equals.Equals, Subset: []keyengine.Pair{pair("b", "2")}}
	type context = map[string]string
	for _, c := range []struct {
		name    string
		grant   keyengine.Grant
		op      string
		context context
		want    bool
	}{
		{"in the list", plain, "Decrypt", nil, true},
		{"not in the list", plain, "Encrypt", nil, false},
		{"no constraint, any context", plain, "Decrypt", context{"x": "y"}, true},
		{"equal", equals, "Decrypt", context{"Dept": "IT", "a": "1"}, true},
		{"equal, names in another case", equals, "Decrypt", context{"dEPT": "IT", "A": "1"}, true},
		{"value in another case", equals, "Decrypt", context{"Dept": "it", "a": "1"}, false},
		{"one pair more", equals, "Decrypt", context{"Dept": "IT", "a": "1", "b": "2"}, false},
		{"one pair more that differs by case", equals, "Decrypt", context{"Dept": "IT", "dept": "IT", "a": "1"}, false},
		{"one pair less", equals, "Decrypt", context{"Dept": "IT"}, false},
		{"no context", equals, "Decrypt", nil, false},
		{"operation without a context", equals, "DescribeKey", nil, true},
		{"CreateGrant ignores the context", equals, "CreateGrant", nil, true},
		{"included", subset, "Decrypt", context{"Dept": "IT", "a": "1"}, true},
		{"included, name in another case", subset, "Decrypt", context{"DEPT": "IT"}, true},
		{"not included", subset, "Decrypt", context{"a": "1"}, false},
		{"included with another value", subset, "Decrypt", context{"Dept": "HR"}, false},
		{"no context to include it", subset, "Decrypt", nil, false},
		{"both constraints, one met", both, "Decrypt", context{"Dept": "IT", "a": "1"}, false},
	} {
		if got := c.grant.Allows(c.op, c.context); got != c.want {
			t.Errorf("%s: %t, want %t", c.name, got, c.want)
		}
	}
	if equals.Equals[0].Name != "Dept" {
		t.Error("Allows modified the grant")
	}
}

func TestGrantsTo(t *testing.T) {
	w := newFixture("us-east-1")
	w.must(t, "us-east-1", "CreateKey", `{}`)
	w.must(t, "us-east-1", "CreateKey", `{}`)
	for _, c := range [][2]string{{"$k1", alice}, {"$k1", bob}, {"$k1", alice + "2"}, {"$k2", alice}, {"$k1", alice}} {
		w.must(t, "us-east-1", "CreateGrant", fmt.Sprintf(`{"KeyId":%q,"GranteePrincipal":%q,"Operations":["Decrypt"]}`, c[0], c[1]))
	}
	var ids []string
	for id, g := range w.byRegion["us-east-1"].view().GrantsTo(keyengine.Ref{Account: account, KeyID: w.names["$k1"]}, alice) {
		if g.Grantee != alice {
			t.Errorf("%s is a grant to %s", w.shorten(id), g.Grantee)
		}
		ids = append(ids, w.shorten(id))
	}
	if slices.Sort(ids); fmt.Sprint(ids) != "[$g1 $g5]" {
		t.Errorf("grants to alice: %v", ids)
	}
}

// TestGrantIDs checks that malformed and unknown grant IDs produce different errors.
func TestGrantIDs(t *testing.T) {
	w := newFixture("us-east-1")
	w.must(t, "us-east-1", "CreateKey", `{}`)
	id := strings.Repeat("0a", 32)
	for given, want := range map[string]string{
		id:                      "",
		id[1:]:                  kmsapi.InvalidGrantIdException,
		id + "0":                kmsapi.InvalidGrantIdException,
		strings.ToUpper(id):     kmsapi.InvalidGrantIdException,
		id[:63] + "/":           kmsapi.InvalidGrantIdException,
		id[:63] + "\u00e9":      kmsapi.InvalidGrantIdException,
		strings.Repeat("g", 64): kmsapi.InvalidGrantIdException,
	} {
		for op, unknown := range map[string]string{"RevokeGrant": kmsapi.NotFoundException, "RetireGrant": kmsapi.AccessDeniedException} {
			want := cmp.Or(want, unknown)
			if code := mustFail(t, w, "us-east-1", op, fmt.Sprintf(`{"KeyId":"arn:aws:kms:us-east-1:111122223333:key/$k1","GrantId":%q}`, given)); code != want {
				t.Errorf("%s of %q: %s, want %s", op, given, code, want)
			}
		}
	}
}
