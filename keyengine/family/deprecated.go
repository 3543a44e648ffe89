package family

// Shared is the former name of [Record].
//
// Deprecated: Use [Record].
type Shared = Record

// Local is the former name of [MemberState].
//
// Deprecated: Use [MemberState].
type Local = MemberState

// Refusal is the former name of [Rejection].
//
// Deprecated: Use [Rejection].
type Refusal = Rejection

// What is the former name of [MessageKind].
//
// Deprecated: Use [MessageKind].
type What = MessageKind

// EverywhereHeld is the former name of [HeldByAllMembers].
//
// Deprecated: Use [HeldByAllMembers].
func EverywhereHeld(region string, l *MemberState, id MaterialID) bool {
	return HeldByAllMembers(region, l, id)
}

// Gives is the former name of [RecoveryMaterials].
//
// Deprecated: Use [RecoveryMaterials].
func Gives(requester string, l *MemberState, lacks []MaterialID) []MaterialID {
	return RecoveryMaterials(requester, l, lacks)
}

// Carries is the former name of [MaterialsToSend].
//
// Deprecated: Use [MaterialsToSend].
func Carries(region string, l *MemberState, o Obligation) []MaterialID {
	return MaterialsToSend(region, l, o)
}

// MustTell is the former name of [SenderIsStale].
//
// Deprecated: Use [SenderIsStale].
func MustTell(l *MemberState, received Version) bool {
	return SenderIsStale(l, received)
}

// Lacks is the former name of [MissingMaterials].
//
// Deprecated: Use [MissingMaterials].
func Lacks(l *MemberState) []MaterialID {
	return MissingMaterials(l)
}

// Awaited is the former name of [RecoveryPeers].
//
// Deprecated: Use [RecoveryPeers].
func Awaited(region string, peers []string, r *Record) []string {
	return RecoveryPeers(region, peers, r)
}

// Resumes is the former name of [CanResume].
//
// Deprecated: Use [CanResume].
func Resumes(region string, l *MemberState) bool {
	return CanResume(region, l)
}

// Returns is the former name of [CausesRejoin].
//
// Deprecated: Use [CausesRejoin].
func Returns(region string, l *MemberState, r *Record) bool {
	return CausesRejoin(region, l, r)
}

// TakesBack is the former name of [ShouldReadmit].
//
// Deprecated: Use [ShouldReadmit].
func TakesBack(l *MemberState, s *Status) bool {
	return ShouldReadmit(l, s)
}

// Encrypts is the former name of [MemberState.EncryptionMaterial].
//
// Deprecated: Use [MemberState.EncryptionMaterial].
func (l *MemberState) Encrypts() MaterialID {
	return l.EncryptionMaterial()
}
