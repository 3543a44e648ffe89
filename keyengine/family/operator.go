package family

// This file implements the operator commands for Region loss. They lose no key material even if the
// "lost" Region is still running, because the primary later adds that Region's material to the key
// record (rule R11).

// fenceLost marks the replica in a lost Region as gone, so that rotation and deletion stop waiting
// for it. It also aborts a pending move of the primary role to that Region.
func (d *decision) fenceLost(lost string) error {
	if err := firstError(d.local.mustExist(), d.mustBeMulti(), d.mustBePrimary()); err != nil {
		return err
	}
	if lost == d.env.Region {
		return reject(TargetIsSelf)
	}
	m := d.local.Shared.member(lost)
	if m == nil || m.Gone {
		return reject(NoReplica)
	}
	if h := d.local.Shared.Handoff; h != nil && h.To == lost {
		d.abortHandoff("the target was declared lost")
	}
	r := d.nextRecord()
	r.Members = fence(r.Members, *m)
	d.emit(MemberFenced{Record: r, Region: lost})
	d.progress()
	return nil
}

func fence(members []Member, m Member) []Member {
	m.Gone, m.Fenced, m.Init = true, true, nil
	return withMember(members, m)
}

// forcePromote makes the local replica the primary without the old primary's agreement. Key
// material that the record lists but this Region never received is dropped from the record. That is
// safe: either nothing was encrypted with it, or a Region that holds it will report it and have it
// added back (rule R11).
func (d *decision) forcePromote() error {
	if err := firstError(d.local.Allows("ForcePromote"), d.mustBeMulti()); err != nil {
		return err
	}
	if d.isPrimary() {
		return reject(AlreadyPrimary)
	}
	if !d.local.Complete {
		return &Rejection{Cause: StateCreating, State: d.local.State}
	}
	d.promote()
	return nil
}

// promote makes the local key the primary and starts a new generation of record versions, which
// outranks anything that the old primary may still write. It marks the old primary as lost (fenced)
// and lists the local key as live, even if the previous record had marked it as lost.
func (d *decision) promote() {
	r := d.nextRecord()
	r.Version = d.nextGeneration(r.Version)
	if m := r.member(r.Primary); m != nil {
		r.Members = fence(r.Members, *m)
	}
	own := Member{Region: d.env.Region, Inc: d.local.Inc}
	if m := r.member(own.Region); m != nil {
		own.Life = m.Life
	}
	r.Members = withMember(r.Members, own)
	r.Primary, r.Handoff, r.Ended = d.env.Region, nil, false
	d.dropMissingMaterials(&r)
	d.emit(PrimaryForced{Record: r, Certificate: newCertificate(r, d.env.Region)})
	d.salvageOwn()
	d.progress()
}
