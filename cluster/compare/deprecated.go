package compare

// Otherwise is the former name of [Report.Mismatches].
//
// Deprecated: Use [Report.Mismatches].
func (r *Report) Otherwise() []Result {
	return r.Mismatches()
}

// Counting is the former name of [Strictness].
//
// Deprecated: Use [Strictness].
type Counting = Strictness

// ErrSilent is the former name of [ErrNoResults].
//
// Deprecated: Use [ErrNoResults].
var ErrSilent = ErrNoResults
