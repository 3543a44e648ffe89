package family

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine/canonical"
)

func TestValidateRecord(t *testing.T) {
	if r := primaryIn(Enabled).Record; r.Validate() != nil {
		t.Fatalf("valid record was rejected: %v", r.Validate())
	}
	for name, corrupt := range map[string]func(r *Record){
		"no version":                func(r *Record) { r.Version = Version{} },
		"generation without Region": func(r *Record) { r.Version.Gen = 1 },
		"sequence number too large": func(r *Record) { r.Version.Seq = MaxCount + 1 },
		"no key id":                 func(r *Record) { r.KeyID = "" },
		"no members":                func(r *Record) { r.Members = nil },
		"too many members":          func(r *Record) { r.Members = make([]Member, MaxMembers+1) },
		"member without Region":     func(r *Record) { r.Members[0].Region = "" },
		"members unsorted":          func(r *Record) { r.Members[0].Region = "Z" },
		"member twice":              func(r *Record) { r.Members[1].Region = "A" },
		"member from the future":    func(r *Record) { r.Members[1].Inc.Seq = 9 },
		"fenced but not gone":       func(r *Record) { r.Members[1].Fenced = true },
		"primary gone":              func(r *Record) { r.Members[0].Gone = true },
		"primary not a member":      func(r *Record) { r.Primary = "C" },
		"writer not a member":       func(r *Record) { r.Writer = "C" },
		"writer not primary":        func(r *Record) { r.Writer = "B" },
		"handoff to non-member":     func(r *Record) { r.Handoff = &Handoff{To: "C"} },
		"handoff to primary":        func(r *Record) { r.Handoff = &Handoff{To: "A"} },
		"stale handoff attempt":     func(r *Record) { r.Handoff, r.Attempt = &Handoff{To: "B", Attempt: 1}, 2 },
		"material without ID":       func(r *Record) { r.Materials[0].ID = MaterialID{} },
		"material twice":            func(r *Record) { r.Materials = append(r.Materials, Material{ID: r.Materials[0].ID, Number: 2}) },
		"materials unsorted":        func(r *Record) { r.Materials = append(r.Materials, Material{ID: material("m2"), Number: 1}) },
		"too many materials":        func(r *Record) { r.Materials = make([]Material, MaxMaterials+1) },
		"unlisted current":          func(r *Record) { r.Current = material("m2") },
		"unlisted pending":          func(r *Record) { r.Pending = material("m2") },
	} {
		r := primaryIn(Enabled).Record
		corrupt(&r)
		if r.Validate() == nil {
			t.Errorf("%s: Validate returned nil", name)
		}
	}
}

func TestValidateStatus(t *testing.T) {
	good := StatusOf("A", primaryIn(Enabled))
	if err := good.Validate(); err != nil {
		t.Fatalf("valid status was rejected: %v", err)
	}
	for name, corrupt := range map[string]func(s *Status){
		"no sender":               func(s *Status) { s.From = "" },
		"no incarnation":          func(s *Status) { s.Inc = Version{} },
		"no record version":       func(s *Status) { s.Applied = Version{} },
		"no state":                func(s *Status) { s.State = None },
		"unknown state":           func(s *Status) { s.State = Deleted + 1 },
		"too many held materials": func(s *Status) { s.Held = make([]MaterialID, MaxHeld+1) },
		"duplicate material":      func(s *Status) { s.Held = []MaterialID{material("m1"), material("m1")} },
		"material without ID":     func(s *Status) { s.Held = []MaterialID{{}} },
		"reason too long":         func(s *Status) { s.Reason = string(make([]byte, MaxReason+1)) },
	} {
		s := good
		corrupt(&s)
		if s.Validate() == nil {
			t.Errorf("%s: Validate returned nil", name)
		}
	}
}

// FuzzReceive delivers arbitrary valid records and statuses to members in various states. Decide
// must not fail, and the resulting key record must be valid.
func FuzzReceive(f *testing.F) {
	f.Add(canonical.Marshal(primaryIn(Enabled).Record), canonical.Marshal(StatusOf("B", primaryIn(Enabled))), byte(0))
	f.Add(canonical.Marshal(updating().Record), canonical.Marshal(StatusOf("B", primaryIn(Deleted))), byte(3))
	for _, corrupt := range []func(*Status){
		func(s *Status) { s.Inc.Epoch = 22 }, // incarnation newer than the sender's record
		func(s *Status) { // more materials than a record may list
			s.Held = make([]MaterialID, MaxHeld)
			for i := range s.Held {
				s.Held[i] = MaterialID{1, byte(i >> 8), byte(i)}
			}
		},
	} {
		s := primaryIn(Enabled).Statuses[0]
		s.SV++
		corrupt(&s)
		f.Add([]byte(nil), canonical.Marshal(s), byte(1))
	}
	f.Fuzz(func(t *testing.T, record, status []byte, which byte) {
		members := []*MemberState{nil, primaryIn(Enabled), updating(), orphaned(), primaryIn(Creating), primaryIn(PendingReplicaDeletion), primaryIn(Deleted)}
		l := &MemberState{}
		if m := members[int(which)%len(members)]; m != nil {
			l = m
		}
		region := []string{"A", "B", "C"}[int(which/8)%3]
		var commands []Command
		var r Record
		if canonical.Unmarshal(record, &r) == nil && r.Validate() == nil {
			commands = append(commands, ReceiveRecord{Record: r, Materials: ids(r.Materials)})
		}
		var s Status
		if canonical.Unmarshal(status, &s) == nil && s.Validate() == nil {
			commands = append(commands, ReceiveStatus{Status: s, Materials: s.Held})
		}
		for _, c := range append(commands, FinishCreate{}, Tick{}) {
			events, err := Decide(Env{Region: region, HandoffTimeout: 1}, l, c)
			if err != nil {
				t.Fatalf("%T was rejected: %v", c, err)
			}
			for _, e := range events {
				Evolve(region, l, e)
				if Describe(e) == "" {
					t.Fatalf("%T has no description", e)
				}
			}
			Obligations(region, l)
			if err := l.Record.Validate(); err != nil && !l.Record.Version.IsZero() {
				t.Fatalf("%T leaves an invalid record: %v", c, err)
			}
		}
	})
}
