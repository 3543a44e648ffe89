package family

// R16: a member that its family gave up, and that lives, comes back as a replica. An operator promoted another while it was
// primary, or declared its Region lost. What its Region alone decides about stays as it is; of what the family shares, the
// family's record holds; and material that only this member has goes to the family (R11).

// Lists reports whether a record counts a member in as it is.
func (r *Shared) Lists(region string, inc Version) bool {
	m := r.member(region)
	return m != nil && !m.Gone && m.Inc == inc
}

// Encrypts returns the material that a member encrypts with: the record's current one. One that comes back may not have it
// yet. Until then it takes the newest that it shares with the others, or else one that they will take over from it.
func (l *Local) Encrypts() MaterialID {
	r := &l.Shared
	if r.External() || len(l.Held) == 0 || has(l.Held, r.Current) {
		return r.Current
	}
	for i := len(r.Materials) - 1; i >= 0; i-- {
		if id := r.Materials[i].ID; id != r.Pending && has(l.Held, id) {
			return id
		}
	}
	return l.Held[0]
}

// stays reports whether this member lives on under a record. It does so if the record counts it in, and where only an
// operator gave it up. One that the record knows to have ended by its own callers' will was restored to a time before.
// One that was never whole ends with its family: no member is left that could give it the rest. In a rebirth that waits until
// all are heard, for the member may have forgotten that it took over.
func (d *decision) stays(r *Shared) bool {
	m := r.member(d.here.Region)
	return d.l.Live() && (m == nil || !m.Gone || m.Fenced || m.Inc.Less(d.l.Inc)) && (d.l.Complete || !r.Ended || d.l.Suspended)
}

// Returns reports whether a record would have the member of region return, by the event Returned.
func Returns(region string, l *Local, r *Shared) bool {
	d := decision{here: Env{Region: region}, l: *l}
	_, returns := d.returns(r)
	return returns && l.Shared.Version.Less(r.Version) && d.stays(r)
}

// returns reports whether a record gives this member up that counted before, replaces it as primary without its consent, or
// asks for it anew; and the member's incarnation from then on.
func (d *decision) returns(r *Shared) (inc Version, returns bool) {
	here, inc := d.here.Region, d.l.Inc
	if m := r.member(here); m != nil && inc.Less(m.Inc) { // it was asked for anew while it was away
		return m.Inc, true
	}
	return inc, d.l.Shared.Lists(here, inc) && !r.Lists(here, inc) || d.isPrimary() && r.Primary != here
}

// follow accepts a record at a member that lives on.
func (d *decision) follow(c *ReceiveRecord) {
	whole, r := holdsPermanent(d.l.Held, &d.l.Shared), &c.Record
	if inc, returns := d.returns(r); returns {
		e := Returned{Record: *r, Signature: c.Signature, Certificates: d.news(c), Inc: inc}
		if d.l.Shared.Writer == d.here.Region {
			e.Overruled = d.l.Shared.Version
		}
		d.emit(e)
	} else {
		d.acceptEvent(c)
	}
	d.importMaterials(d.entrusted(c.From, r, c.Carried))
	if d.l.Shared.External() {
		d.followImports(whole)
	}
	if d.l.State == PendingReplicaDeletion && d.l.Shared.Primary != d.here.Region { // a replica's deletion does not wait for other members
		d.emit(DeletionScheduled{At: d.here.Now + int64(d.l.WindowDays)*day, WindowDays: d.l.WindowDays})
	}
}

// inherit makes this member primary where the family ended without it: no other member is left to write.
func (d *decision) inherit() {
	if d.l.Shared.Ended && d.l.Live() {
		d.promote()
	}
}

// TakesBack reports whether a status asks the primary of l to count its sender in again: it lives, and knows that it was given up.
func TakesBack(l *Local, s *Status) bool {
	m := l.Shared.member(s.From)
	if s.Applied.Less(s.Inc) { // no record has made such a member, and none could list it
		return false
	}
	return s.State != Deleted && s.Applied == l.Shared.Version && (m == nil || m.Gone || m.Inc.Less(s.Inc))
}

// takeBack counts a member in again.
func (d *decision) takeBack(s *Status) {
	r, back := d.next(), Member{Region: s.From, Inc: s.Inc}
	if m := r.member(s.From); m != nil {
		back.Life = m.Life
	}
	r.Members = withMember(r.Members, back)
	d.emit(ReplicaReported{Record: r, Region: s.From})
	if d.l.State == PendingDeletion { // it waits for all its replicas (R9)
		d.emit(ReplicaDeletionAwaited{WindowDays: d.l.WindowDays})
	}
}
