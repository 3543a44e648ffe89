package audit

// Checked is the former name of [CheckResult].
//
// Deprecated: Use [CheckResult].
type Checked = CheckResult
