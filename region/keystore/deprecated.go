package keystore

// Told is the former name of [ChainWitness].
//
// Deprecated: Use [ChainWitness].
type Told = ChainWitness

// Past is the former name of [ArchiveReader].
//
// Deprecated: Use [ArchiveReader].
type Past = ArchiveReader

// Living is the former name of [LifeReporter].
//
// Deprecated: Use [LifeReporter].
type Living = LifeReporter

// Marking is the former name of [MarkerSupport].
//
// Deprecated: Use [MarkerSupport].
type Marking = MarkerSupport

// Origin is the former name of [RewriteOptions].
//
// Deprecated: Use [RewriteOptions].
type Origin = RewriteOptions

// Since is the former name of [View.OldestRecordTime].
//
// Deprecated: Use [View.OldestRecordTime].
func (v *View) Since() int64 {
	return v.OldestRecordTime()
}

// Oldest is the former name of [View.OldestSegment].
//
// Deprecated: Use [View.OldestSegment].
func (v *View) Oldest(size int) (Segment, bool) {
	return v.OldestSegment(size)
}
