package protocol_test

import (
	"reflect"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication/check/protocol"
)

// A fixture holds one key in Regions A, B and optionally C. Its do method runs real protocol
// commands, and inject adds forged events.
type fixture struct {
	t *testing.T
	*logs
	locals  map[string]*family.MemberState
	checker protocol.Checker // receives each decision immediately
}

const day = 24 * 60 * 60 * 1000

func newFixture(t *testing.T) *fixture {
	g := newLogs("A", "B", "C")
	g.now = 1_700_000_000_000
	return &fixture{t: t, logs: g, locals: map[string]*family.MemberState{"A": {}, "B": {}, "C": {}}}
}

// do runs a protocol command in a Region and logs the resulting events.
func (f *fixture) do(region string, c family.Command) {
	f.t.Helper()
	l := f.locals[region]
	events, err := family.Decide(family.Env{Region: region, Now: f.now, HandoffTimeout: day}, l, c)
	if err != nil {
		f.t.Fatalf("%s, %T: %v", region, c, err)
	}
	f.inject(region, reflect.TypeOf(c).Name(), events...)
}

// inject applies events to a Region's state and appends them to its log, bypassing family.Decide.
func (f *fixture) inject(region, operation string, events ...family.Event) {
	var all []keyengine.Event
	for _, e := range events {
		all = append(all, keyengine.FamilyEvent{Ref: ref, Event: e})
		family.Evolve(region, f.locals[region], e)
	}
	if len(all) > 0 {
		f.checker.Decided(region, operation, events)
		f.add(region, f.now, operation, all...)
	}
}

var ref = keyengine.Ref{Account: account, KeyID: "mrk-00000000000000000000000000000000"}

// sync exchanges replication messages between A and B until they converge.
func (f *fixture) sync() {
	for range 6 {
		f.send("A", "B")
		f.send("B", "A")
	}
}

// send delivers one Region's key record and status to another Region.
func (f *fixture) send(from, to string) {
	l := f.locals[from]
	if l.Record.Writer == from {
		f.do(to, family.ReceiveRecord{Record: l.Record, Materials: l.Held})
	}
	f.do(to, family.FinishCreate{})
	if family.SendsStatusTo(from, l) == to {
		f.do(to, family.ReceiveStatus{Status: family.StatusOf(from, l)})
	}
}

func material(n byte) family.MaterialID { return family.MaterialID{n} }

// createReplicated creates a key in Region A with an enabled replica in Region B.
func (f *fixture) createReplicated() {
	f.do("A", family.Create{
		Record:   family.Record{Partition: "aws", Account: account, KeyID: ref.KeyID, Multi: true, Spec: "SYMMETRIC_DEFAULT", Usage: "ENCRYPT_DECRYPT", Origin: "AWS_KMS"},
		Material: material(1),
	})
	f.do("A", family.Replicate{To: "B"})
	f.sync()
	if f.locals["B"].State != family.Enabled {
		f.t.Fatalf("the replica is %v", f.locals["B"].State)
	}
}

// next returns the next version of Region A's key record, modified by change if that is non-nil.
func (f *fixture) next(change func(*family.Record)) family.Record {
	r := f.locals["A"].Record
	r.Version.Seq++
	r.Writer = "A"
	r.Members, r.Materials = slices.Clone(r.Members), slices.Clone(r.Materials)
	if change != nil {
		change(&r)
	}
	return r
}

// TestValidLifecycle expects no violations across key creation, rotation, a primary handoff and
// deletion.
func TestValidLifecycle(t *testing.T) {
	s := newFixture(t)
	s.createReplicated()
	s.do("A", family.Rotate{Material: material(2), Type: family.OnDemand})
	s.sync()
	s.do("A", family.UpdatePrimary{To: "B"})
	s.sync()
	if p := s.locals["A"].Record.Primary; p != "B" || s.locals["B"].Record.Current != material(2) {
		t.Fatalf("the primary is %s", p)
	}
	s.do("A", family.ScheduleDeletion{WindowDays: 7})
	s.now += 8 * day
	s.do("A", family.Tick{})
	s.sync()
	s.do("B", family.ScheduleDeletion{WindowDays: 7})
	s.now += 8 * day
	s.do("B", family.Tick{})
	r := s.audit(t)
	if !r.OK {
		t.Errorf("the audit found violations: %+v", r.Findings)
	}
	if r.Open != 0 {
		t.Errorf("Open = %v, want 0", r.Open)
	}
	if got, want := r.Seqs["A"], uint64(len(s.regions["A"])); got != want {
		t.Errorf("last audited record of A = %v, want %v", got, want)
	}
	if r.Keys != 1 {
		t.Errorf("audited keys = %v, want 1", r.Keys)
	}
}

// Clients can choose a key's ID, and so create independent keys with the same one.
func TestIndependentKeysWithOneID(t *testing.T) {
	s := newFixture(t)
	record := family.Record{
		Partition: "aws", Account: account, KeyID: ref.KeyID, Multi: true,
		Spec: "SYMMETRIC_DEFAULT", Usage: "ENCRYPT_DECRYPT", Origin: "AWS_KMS",
	}
	s.do("A", family.Create{Record: record, Material: material(1)})
	s.do("C", family.Create{Record: record, Material: material(2)})
	s.do("C", family.Replicate{To: "B"})
	s.send("C", "B")
	s.send("B", "C")
	r := s.audit(t)
	if !r.OK {
		t.Errorf("the audit found violations: %+v", r.Findings)
	}
	if r.Keys != 2 {
		t.Errorf("audited keys = %v, want 2", r.Keys)
	}

	s.inject("C", "ReceiveRecord", family.RecordAccepted{Record: s.locals["A"].Record})
	if s.audit(t).OK {
		t.Error("the audit passed, although one key has replaced the other")
	}
}

// In TestReturnAfterDeletion, Region B is fenced, the key is rotated, and clients delete it in A
// and C. B then returns without the newest key material. No Region holds that material any more, so
// none may wait for it.
func TestReturnAfterDeletion(t *testing.T) {
	s := newFixture(t)
	s.createReplicated()
	s.do("A", family.FenceLost{Region: "B"})
	s.do("A", family.Replicate{To: "C"})
	s.send("A", "C")
	s.send("C", "A")
	s.do("A", family.Rotate{Material: material(2), Type: family.OnDemand})
	s.send("A", "C")
	s.send("C", "A")
	s.do("A", family.FenceLost{Region: "C"})
	for _, region := range []string{"A", "C"} {
		s.do(region, family.ScheduleDeletion{WindowDays: 7})
	}
	s.now += 8 * day
	s.do("A", family.Tick{})
	s.do("C", family.Tick{})
	s.sync()
	b := s.locals["B"]
	if !family.IsPrimary("B", b) {
		t.Errorf("B is not the primary; its key record names %s", b.Record.Primary)
	}
	if b.State != family.Enabled {
		t.Errorf("B's state = %v, want %v", b.State, family.Enabled)
	}
	if b.Record.Current != material(1) {
		t.Errorf("B's current material = %v, want %v", b.Record.Current, material(1))
	}
	if !s.locals["A"].Record.Lists("B", b.Inc) {
		t.Errorf("A's key record does not list B's incarnation %v", b.Inc)
	}
	if found := s.checker.LivenessViolations(); len(found) != 1 || found[0].Invariant != protocol.NothingStuck {
		t.Errorf("got %+v, want B's open obligation to C", found)
	}
	s.send("B", "C")
	s.send("C", "B")
	if found := s.checker.LivenessViolations(); len(found) > 0 {
		t.Errorf("liveness violations after the exchange = %+v, want none", found)
	}
	if r := s.audit(t); !r.OK {
		t.Errorf("the audit found violations: %+v", r)
	}
}

// A CloudHSM key holds no local key material, which must not be reported as a violation.
func TestCloudHSMKey(t *testing.T) {
	s := newFixture(t)
	s.do("A", family.Create{Record: family.Record{
		Partition: "aws", Account: account, KeyID: ref.KeyID, Spec: "SYMMETRIC_DEFAULT", Usage: "ENCRYPT_DECRYPT", Origin: keyengine.StoreHSM,
	}})
	if r := s.audit(t); !r.OK || s.locals["A"].State != family.Enabled {
		t.Errorf("it is %v: %+v", s.locals["A"].State, r.Findings)
	}
}

// TestInjectedViolations injects violations of the safety invariants and checks that the Auditor
// names each one.
func TestInjectedViolations(t *testing.T) {
	for _, c := range []struct {
		name   string
		want   protocol.Invariant
		inject func(s *fixture)
	}{
		{"another record of the same version", protocol.SingleWriter, func(f *fixture) {
			r := f.locals["A"].Record
			r.Rotation.Enabled = true
			f.locals["B"].Record.Version.Seq-- // pretend that B has not received this version
			f.inject("B", "ReceiveRecord", family.RecordAccepted{Record: r})
		}},
		{"a version written twice", protocol.SingleWriter, func(f *fixture) {
			r := f.next(nil)
			f.inject("A", "EnableKeyRotation", family.RotationSet{Record: r})
			f.inject("A", "EnableKeyRotation", family.RotationSet{Record: r})
		}},
		{"a write in another Region's name", protocol.SingleWriter, func(f *fixture) {
			f.inject("A", "EnableKeyRotation", family.RotationSet{Record: f.next(func(r *family.Record) { r.Writer = "B" })})
		}},
		{"a write by a replica", protocol.AtMostOnePrimary, func(f *fixture) {
			f.inject("B", "EnableKeyRotation", family.RotationSet{Record: f.next(func(r *family.Record) { r.Writer = "B" })})
		}},
		{"two primaries in an epoch", protocol.AtMostOnePrimaryPerEpoch, func(f *fixture) {
			f.inject("A", "EnableKeyRotation", family.RotationSet{Record: f.next(func(r *family.Record) { r.Primary = "B" })})
		}},
		{"a record that its writer never wrote", protocol.RecordHasWriter, func(f *fixture) {
			f.inject("B", "ReceiveRecord", family.RecordAccepted{Record: f.next(nil)})
		}},
		{"an older record", protocol.VersionMonotone, func(f *fixture) {
			r := f.locals["B"].Record
			f.do("A", family.SetRotation{Rotation: family.Rotation{Enabled: true, PeriodDays: 90}})
			f.sync()
			f.inject("B", "ReceiveRecord", family.RecordAccepted{Record: r})
		}},
		{"a smaller status number", protocol.VersionMonotone, func(f *fixture) {
			f.inject("B", "ReceiveRecord", family.StatusAdvanced{SV: f.locals["B"].SV - 1})
		}},
		{"an impossible record", protocol.RecordIsValid, func(f *fixture) {
			f.inject("A", "EnableKeyRotation", family.RotationSet{Record: f.next(func(r *family.Record) { r.Members = nil })})
		}},
		{"a material that the replica did not report", protocol.MaterialBeforeUse, func(f *fixture) {
			f.do("A", family.Rotate{Material: material(2), Type: family.OnDemand})
			f.inject("A", "ReceiveStatus", family.RotationActivated{Record: f.next(activate)})
		}},
		{"a material that the replica reported and never held", protocol.MaterialBeforeUse, func(f *fixture) {
			f.do("A", family.Rotate{Material: material(2), Type: family.OnDemand})
			status := family.StatusOf("B", f.locals["B"])
			status.SV, status.Held = status.SV+1, []family.MaterialID{material(1), material(2)}
			f.do("A", family.ReceiveStatus{Status: status})
		}},
		{"a status that the member never had", protocol.StatusIsTrue, func(f *fixture) {
			status := family.StatusOf("B", f.locals["B"])
			status.SV, status.State = status.SV+1, family.Disabled
			f.do("A", family.ReceiveStatus{Status: status})
		}},
		{"two contents under one number", protocol.StatusIsNumbered, func(f *fixture) {
			f.inject("B", "DisableKey", family.KeyDisabled{})
		}},
		{"a live member marked as gone", protocol.GoneIsDead, func(f *fixture) {
			f.inject("A", "ReceiveStatus", family.MemberGone{Region: "B", Record: f.next(func(r *family.Record) { r.Members[1].Gone = true })})
		}},
		{"a primary deleted before its replica", protocol.NoLostReplica, func(f *fixture) {
			f.inject("A", "RunDue", family.KeyDeleted{})
		}},
		{"a deleted replica reappears", protocol.NoResurrection, func(f *fixture) {
			inc := f.locals["B"].Inc
			f.inject("B", "RunDue", family.KeyDeleted{})
			f.inject("B", "ReceiveRecord", family.ReplicaCreated{Record: f.locals["A"].Record, Inc: inc})
		}},
		{"an event while updating", protocol.UpdatingIsFrozen, func(f *fixture) {
			f.do("A", family.UpdatePrimary{To: "B"})
			f.inject("A", "ReplicateKey", family.ReplicaAdded{Region: "C", Record: f.next(nil)})
		}},
		{"a state while updating", protocol.UpdatingIsFrozen, func(f *fixture) {
			f.do("A", family.UpdatePrimary{To: "B"})
			f.inject("A", "RunDue", family.ImportAwaited{})
		}},
		{"enabled before its materials", protocol.EnabledIsComplete, func(f *fixture) {
			f.do("B", family.ScheduleDeletion{WindowDays: 7})
			f.now += 8 * day
			f.do("B", family.Tick{})
			f.do("A", family.ReceiveStatus{Status: family.StatusOf("B", f.locals["B"])})
			f.do("A", family.Replicate{To: "B"})
			f.do("B", family.ReceiveRecord{Record: f.locals["A"].Record})
			f.inject("B", "EnableKey", family.KeyEnabled{})
		}},
		{"enabled without the current material", protocol.CryptoContinuity, func(f *fixture) {
			f.inject("B", "DeleteImportedKeyMaterial", family.MaterialErased{Materials: []family.MaterialID{material(1)}})
		}},
		{"a member without a material that was used", protocol.DecryptAnywhere, func(f *fixture) {
			f.do("A", family.Rotate{Material: material(2), Type: family.OnDemand})
			f.sync()
			f.inject("B", "DeleteImportedKeyMaterial", family.MaterialErased{Materials: []family.MaterialID{material(1)}})
		}},
		{"the last copy erased", protocol.NoSilentMaterialLoss, func(f *fixture) {
			for _, region := range f.peers {
				f.inject(region, "DeleteImportedKeyMaterial", family.MaterialErased{Materials: []family.MaterialID{material(1)}})
			}
		}},
		{"a message that disables", protocol.IndependentStaysLocal, func(f *fixture) {
			f.inject("B", "ReceiveRecord", family.KeyDisabled{}, family.StatusAdvanced{SV: f.locals["B"].SV + 1})
		}},
		{"a new replica that arrives disabled", protocol.IndependentStaysLocal, func(f *fixture) {
			f.do("A", family.Replicate{To: "C"})
			r := f.locals["A"].Record
			f.inject("C", "ReceiveRecord", family.ReplicaCreated{Record: r, Inc: r.Version}, family.KeyDisabled{})
		}},
		{"a message that changes tags", protocol.IndependentStaysLocal, func(f *fixture) {
			f.add("B", f.now, "ReceiveRecord", keyengine.TagsChanged{Account: account, KeyID: ref.KeyID})
		}},
		{"an alarm", protocol.NoBrokenPromise, func(f *fixture) {
			f.inject("B", "ReceiveRecord", family.AlarmRaised{Reason: "test"})
		}},
		{"time that goes back", protocol.TimeMonotone, func(f *fixture) {
			f.now -= day
			f.do("A", family.Disable{})
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newFixture(t)
			s.createReplicated()
			if r := s.audit(t); !r.OK {
				t.Fatalf("before: %+v", r.Findings)
			}
			c.inject(s)
			s.expectViolation(c.want)
		})
	}
}

func activate(r *family.Record) { r.Current, r.Pending = r.Pending, family.MaterialID{} }

// expectViolation fails the test unless auditing the logs reports the given invariant.
func (f *fixture) expectViolation(want protocol.Invariant) {
	f.t.Helper()
	r := f.audit(f.t)
	if r.OK || !slices.ContainsFunc(r.Findings, func(f protocol.Finding) bool { return f.Invariant == want }) {
		f.t.Errorf("%s was not found: %+v", want, r.Findings)
	}
}

// TestLogGap checks that a missing log record is a violation and that an undecodable one is an
// error.
func TestLogGap(t *testing.T) {
	s := newFixture(t)
	s.createReplicated()
	a := protocol.New()
	if err := a.AddRecord("A", 1, s.regions["A"][0]); err != nil {
		t.Fatal(err)
	}
	if err := a.AddRecord("A", 3, s.regions["A"][2]); err != nil {
		t.Fatal(err)
	}
	if r := a.Report(); len(r.Findings) == 0 || r.Findings[0].Invariant != protocol.SeqDense || r.Findings[0].Seq != 3 {
		t.Errorf("findings = %+v, want SeqDense at record 3 first", r.Findings)
	}
	if err := a.AddRecord("A", 4, []byte("no record")); err == nil || a.Report().Seqs["A"] != 3 {
		t.Errorf("accepted an undecodable record: %v", err)
	}
}

// TestAuditorWaitsForSenderLog checks that a received key record is not checked until the sender's
// log has been reread.
func TestAuditorWaitsForSenderLog(t *testing.T) {
	s := newFixture(t)
	s.createReplicated()
	sv := s.locals["B"].SV + 1
	s.inject("B", "ReceiveRecord", family.RecordAccepted{Record: s.next(nil)}, family.StatusAdvanced{SV: sv}) // a record that A never wrote
	a := protocol.New()
	read := func(region string) {
		a.StartPass(region)
		for seq := a.Next(region); seq <= uint64(len(s.regions[region])); seq++ {
			if err := a.AddRecord(region, seq, s.regions[region][seq-1]); err != nil {
				t.Fatal(err)
			}
		}
		a.EndPass(region)
	}
	read("A")
	read("B")
	if r := a.Report(); !r.OK || r.Open == 0 {
		t.Fatalf("checked B's decision before rereading A's log: %+v", r)
	}
	read("A")
	if r := a.Report(); r.OK || r.Open != 0 {
		t.Errorf("not found: %+v", r)
	}
}

// TestManyFindings checks that the Auditor stores the first 100 violations and counts the rest.
func TestManyFindings(t *testing.T) {
	a := protocol.New()
	for seq := range uint64(300) {
		record := canonical.Marshal(eventlog.Record{Version: eventlog.RecordVersion, Term: 1, At: int64(1000 - seq)})
		if err := a.AddRecord("A", seq+1, record); err != nil {
			t.Fatal(err)
		}
	}
	if r := a.Report(); len(r.Findings) != 100 || r.More != 199 {
		t.Errorf("%d findings and %d more", len(r.Findings), r.More)
	}
}

func TestSuspensionWithoutKeyIsStuck(t *testing.T) {
	s := newFixture(t)
	s.createReplicated()
	s.inject("C", "ReceiveRecord", family.FamilySuspended{Awaits: []string{"A"}})
	found := s.checker.LivenessViolations()
	if len(found) != 1 || found[0].Invariant != protocol.NothingStuck || found[0].Region != "C" {
		t.Errorf("got %+v, want that C is stuck", found)
	}
}
