package keyengine_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// replicated returns a fixture with $k1 replicated from us-east-1 to eu-west-1.
func replicated(t *testing.T) (w *fixture, us, eu *testRegion, ref keyengine.Ref) {
	t.Helper()
	w = newFixture("us-east-1", "eu-west-1")
	w.must(t, "us-east-1", "CreateKey", `{"MultiRegion":true}`)
	w.must(t, "us-east-1", "ReplicateKey", `{"KeyId":"$k1","ReplicaRegion":"eu-west-1"}`)
	w.converge(t)
	return w, w.byRegion["us-east-1"], w.byRegion["eu-west-1"], keyengine.Ref{Account: account, KeyID: w.names["$k1"]}
}

func codeOf(err error) string {
	var f *kmsapi.Error
	if errors.As(err, &f) {
		return f.Code
	}
	return ""
}

// TestMalformedPeerMessages checks that messages from other Regions are validated, since their IDs
// become row keys.
func TestMalformedPeerMessages(t *testing.T) {
	w, us, eu, ref := replicated(t)
	l, _ := us.view().Family(ref)
	for name, corrupt := range map[string]func(*family.Record){
		"account":   func(r *family.Record) { r.Account = "1111" },
		"slash":     func(r *family.Record) { r.KeyID = "../" + r.KeyID },
		"partition": func(r *family.Record) { r.Partition = "aws-cn" },
		"version":   func(r *family.Record) { r.Version = family.Version{} },
		"members":   func(r *family.Record) { r.Members = nil },
	} {
		r := l.Record
		r.Version.Seq++
		corrupt(&r)
		if _, err := w.decide(eu, "", keyengine.ReceiveRecord{Record: r}); codeOf(err) != kmsapi.ValidationException {
			t.Errorf("%s: ReceiveRecord returned %v, want ValidationException", name, err)
		}
	}
	bad := keyengine.Ref{Account: account, KeyID: "a/b"}
	for _, c := range []keyengine.Command{
		keyengine.ReceiveStatus{Ref: bad},
		keyengine.ReceiveStatus{Ref: ref},
		keyengine.FinishCreate{Ref: bad},
		keyengine.SeePeer{Region: "nowhere/at all"},
	} {
		if _, err := w.decide(us, "", c); codeOf(err) != kmsapi.ValidationException {
			t.Errorf("a malformed %s returned %v, want ValidationException", c.Operation(), err)
		}
	}
	w.check(t)
}

// TestDecisionListsOnlyAcceptedMaterials checks that Decision.Materials omits unneeded materials,
// whose secrets would never be deleted.
func TestDecisionListsOnlyAcceptedMaterials(t *testing.T) {
	w, us, eu, ref := replicated(t)
	w.must(t, "us-east-1", "RotateKeyOnDemand", `{"KeyId":"$k1"}`)
	l, _ := us.view().Family(ref)
	other := family.MaterialID{1}
	offered := []keyengine.NewMaterial{{ID: other}, {ID: l.Record.Pending}, {ID: l.Record.Current}}
	c := keyengine.ReceiveRecord{Record: l.Record, Materials: offered}
	next := eu.view().NextLeaf()
	d, err := w.decide(eu, "", c)
	if err != nil {
		t.Fatal(err)
	}
	taken := keyengine.AcceptedMaterial{NewMaterial: keyengine.NewMaterial{ID: l.Record.Pending, Leaf: next}, Ref: ref, Spec: "SYMMETRIC_DEFAULT"}
	if want := []keyengine.AcceptedMaterial{taken}; !slices.Equal(d.Materials, want) {
		t.Errorf("accepted materials are %v, want %v", d.Materials, want)
	}
	if got := eu.view().NextLeaf(); got != next+1 {
		t.Errorf("next leaf is %d, want one more than %d", got, next)
	}
	if d, err = w.decide(eu, "", c); err != nil || len(d.Materials) != 0 || len(d.Events) != 0 {
		t.Errorf("the second time: %+v, %v", d, err)
	}
	w.check(t)
}

func TestPrecheck(t *testing.T) {
	w, us, eu, ref := replicated(t)
	unknown := keyengine.Ref{Account: account, KeyID: "mrk-00000000000000000000000000000009"}
	code := func(err *kmsapi.Error) string {
		if err == nil {
			return ""
		}
		return err.Code
	}
	twice := []family.Tag{{Key: "a"}, {Key: "a"}}
	for _, c := range []struct {
		what, got, want string
	}{
		{"free", code(us.view().PrecheckReplica(unknown, family.Init{})), ""},
		{"exists", code(us.view().PrecheckReplica(ref, family.Init{})), kmsapi.AlreadyExistsException},
		{"policy", code(us.view().PrecheckReplica(unknown, family.Init{Policy: "{}"})), kmsapi.MalformedPolicyDocumentException},
		{"tags", code(us.view().PrecheckReplica(unknown, family.Init{Tags: twice})), kmsapi.TagException},
		{"ref", code(us.view().PrecheckReplica(keyengine.Ref{}, family.Init{})), kmsapi.ValidationException},
		{"primary: fit", code(eu.view().PrecheckPrimary(ref)), ""},
		{"primary: none", code(eu.view().PrecheckPrimary(unknown)), kmsapi.NotFoundException},
	} {
		if c.got != c.want {
			t.Errorf("%s: %q, want %q", c.what, c.got, c.want)
		}
	}
	w.must(t, "eu-west-1", "DisableKey", `{"KeyId":"$k1"}`)
	if f := eu.view().PrecheckPrimary(ref); code(f) != kmsapi.DisabledException {
		t.Errorf("primary: disabled: %v", f)
	}
}

// TestRejectedReplica checks that a rejected replica does not count toward the quota and that
// replication can be retried.
func TestRejectedReplica(t *testing.T) {
	w := newFixture("us-east-1", "eu-west-1")
	us, eu := w.byRegion["us-east-1"], w.byRegion["eu-west-1"]
	w.must(t, "us-east-1", "CreateKey", `{"MultiRegion":true}`)
	w.must(t, "us-east-1", "ReplicateKey", `{"KeyId":"$k1","ReplicaRegion":"eu-west-1"}`)
	ref := keyengine.Ref{Account: account, KeyID: w.names["$k1"]}
	l, _ := us.view().Family(ref)
	if _, err := w.decide(eu, "", keyengine.ReceiveRecord{Record: l.Record, RejectReason: "not allowed"}); err != nil {
		t.Fatal(err)
	}
	if eu.view().Keys(account) != 0 {
		t.Error("the rejected replica counts toward the quota")
	}
	w.converge(t)
	w.must(t, "us-east-1", "ReplicateKey", `{"KeyId":"$k1","ReplicaRegion":"eu-west-1"}`)
	w.converge(t)
	if eu.view().Keys(account) != 1 {
		t.Error("no replica at the second attempt")
	}
	w.check(t)
}

// TestStaleMessagesAreIgnored checks that messages from a sender's earlier life have no effect, even if they
// arrived before the new life was known.
func TestStaleMessagesAreIgnored(t *testing.T) {
	w, us, eu, ref := replicated(t)
	w.must(t, "us-east-1", "RotateKeyOnDemand", `{"KeyId":"$k1"}`)
	l, _ := us.view().Family(ref)
	theirs, _ := eu.view().Family(ref)
	before := keyengine.Sender{Region: "us-east-1", Life: 1}
	pending := []keyengine.NewMaterial{{ID: l.Record.Pending}}
	commands := []keyengine.Command{
		keyengine.ReceiveRecord{Record: l.Record, Materials: pending, Sender: before},
		keyengine.FinishCreate{Ref: ref, Materials: pending, Sender: before},
		keyengine.ReceiveStatus{Ref: ref, Status: family.StatusOf("us-east-1", theirs), Sender: before},
		keyengine.Hear{Ref: ref, Sender: before, Life: 1},
	}
	w.decide(eu, "", keyengine.SeePeer{Region: "us-east-1", Life: 2})
	for _, c := range commands {
		if d, err := w.decide(eu, "", c); err != nil || len(d.Events) > 0 {
			t.Errorf("%s of an earlier life: %v, %v", c.Operation(), d.Events, err)
		}
	}
	now := keyengine.ReceiveRecord{Record: l.Record, Materials: pending, Sender: keyengine.Sender{Region: "us-east-1", Life: 2}}
	if d, err := w.decide(eu, "", now); err != nil || len(d.Materials) != 1 {
		t.Errorf("the same record in the new life: %v, %v", d.Events, err)
	}
	w.check(t)
}

// TestHearRecordsSenderLife checks that a recovery response updates the sender's known life.
func TestHearRecordsSenderLife(t *testing.T) {
	w, _, eu, ref := replicated(t)
	w.decide(eu, "", keyengine.BeginLife{Life: 2})
	l, _ := eu.view().Family(ref)
	response := keyengine.Hear{Ref: ref, Sender: keyengine.Sender{Region: "us-east-1", Life: 3}, Life: 2, Version: l.Record.Version}
	if _, err := w.decide(eu, "", response); err != nil || eu.view().Peer("us-east-1") != 3 {
		t.Errorf("life %d is known: %v", eu.view().Peer("us-east-1"), err)
	}
	w.check(t)
}

func TestPeerLifeAndSealingStepAreMonotonic(t *testing.T) {
	w := newFixture("us-east-1")
	us := w.byRegion["us-east-1"]
	for _, step := range []struct {
		life, want uint64
		events     int
	}{{1, 1, 1}, {3, 3, 1}, {2, 3, 0}, {3, 3, 0}} {
		d, err := w.decide(us, "", keyengine.SeePeer{Region: "eu-west-1", Life: step.life})
		if err != nil || len(d.Events) != step.events || us.view().Peer("eu-west-1") != step.want {
			t.Errorf("see %d: %d events, life %d, %v", step.life, len(d.Events), us.view().Peer("eu-west-1"), err)
		}
		d, err = w.decide(us, "", keyengine.AdvanceSealingKey{Step: step.life})
		if err != nil || len(d.Events) != step.events || us.view().SealingStep() != step.want {
			t.Errorf("advance %d: %d events, step %d, %v", step.life, len(d.Events), us.view().SealingStep(), err)
		}
	}
	for region, life := range us.view().Peers() {
		if region != "eu-west-1" || life != 3 {
			t.Errorf("peer %s %d", region, life)
		}
	}
	w.check(t)
}

// TestWorkIndexes checks the View methods that the Region's background workers use.
func TestWorkIndexes(t *testing.T) {
	w, us, _, ref := replicated(t)
	if _, ok := us.view().NextDue(); ok {
		t.Error("something is due")
	}
	w.must(t, "us-east-1", "EnableKeyRotation", `{"KeyId":"$k1","RotationPeriodInDays":90}`)
	if at, ok := us.view().NextDue(); !ok || at != w.now+90*day {
		t.Errorf("next due at %d", at)
	}
	if us.view().RotationDue(ref, w.now+90*day-1) || !us.view().RotationDue(ref, w.now+90*day) {
		t.Error("the rotation is due at another time")
	}
	if got := slices.Collect(us.view().Obligations("eu-west-1")); !slices.Equal(got, []keyengine.Ref{ref}) {
		t.Errorf("pending replication: %v", got)
	}
	if got, ok := keyengine.FamilyOfRow([]byte("f/" + ref.String())); !ok || got != ref {
		t.Errorf("family of row: %v", got)
	}
	if _, ok := keyengine.FamilyOfRow([]byte("a/" + ref.String())); ok {
		t.Error("FamilyOfRow accepted an alias row")
	}
	f := w.facts(account)
	if got, spec, err := us.view().Resolve(f, "DescribeKey", ref.KeyID); err != nil || got != ref || spec != "SYMMETRIC_DEFAULT" {
		t.Errorf("resolve: %v %s %v", got, spec, err)
	}
	if p := us.view().Place(); p.Region != "us-east-1" || p.Partition != "aws" {
		t.Errorf("place %v", p)
	}
}

// TestDataPlane checks which key Decrypt selects for a ciphertext, and the order of its errors.
func TestDataPlane(t *testing.T) {
	w, us, eu, ref := replicated(t)
	w.must(t, "us-east-1", "CreateKey", `{}`)
	other := keyengine.Ref{Account: account, KeyID: w.names["$k2"]}
	foreign := keyengine.Ref{Account: "444455556666", KeyID: ref.KeyID}
	unknown := keyengine.Ref{Account: account, KeyID: "mrk-00000000000000000000000000000009"}
	id, own := ref.KeyID, "arn:aws:kms:us-east-1:"+account+":key/"+ref.KeyID
	for _, c := range []struct {
		what  string
		keyID *string
		ref   keyengine.Ref
		want  string
	}{
		{"no key given", nil, ref, ""},
		{"the key by id", &id, ref, ""},
		{"the key by ARN", &own, ref, ""},
		{"another key", &id, other, kmsapi.IncorrectKeyException},
		{"unknown in the ciphertext", nil, unknown, kmsapi.AccessDeniedException},
		{"of another account", nil, foreign, kmsapi.AccessDeniedException},
		{"unknown, another key given", &id, unknown, kmsapi.AccessDeniedException},
	} {
		u, err := us.view().UseForCiphertext(w.facts(account), "Decrypt", c.keyID, c.ref)
		if codeOf(err) != c.want {
			t.Errorf("%s: %v, want %q", c.what, err, c.want)
		}
		if err == nil {
			if u.Ref != ref {
				t.Errorf("%s: key = %v, want %v", c.what, u.Ref, ref)
			}
			if !u.Holds(u.Current) {
				t.Errorf("%s: the key lacks its current material", c.what)
			}
			if u.Holds(family.MaterialID{1}) {
				t.Errorf("%s: the key claims material that it never had", c.what)
			}
		}
	}
	if u, err := eu.view().UseForCiphertext(w.facts(account), "Decrypt", nil, ref); err != nil || u.ARN != "arn:aws:kms:eu-west-1:"+account+":key/"+id {
		t.Errorf("the replica: %+v, %v", u, err)
	}
	for _, op := range []string{"Sign", "GenerateMac", "DeriveSharedSecret"} {
		if _, err := us.view().Use(w.facts(account), op, id); codeOf(err) != kmsapi.InvalidKeyUsageException {
			t.Errorf("%s with an encryption key returned %v, want InvalidKeyUsageException", op, err)
		}
	}
	w.must(t, "us-east-1", "DisableKey", `{"KeyId":"$k1"}`)
	if _, err := us.view().UseForCiphertext(w.facts(account), "Decrypt", nil, ref); codeOf(err) != kmsapi.DisabledException {
		t.Errorf("disabled: %v", err)
	}
	if _, err := us.view().UseForCiphertext(w.facts(account), "Decrypt", &id, other); codeOf(err) != kmsapi.IncorrectKeyException {
		t.Errorf("IncorrectKeyException must precede the state error: %v", err)
	}
}
