package timeline

// Patience is the former name of [WaitMode].
//
// Deprecated: Use [WaitMode].
type Patience = WaitMode

// Whole is the former name of [WaitAll].
//
// Deprecated: Use [WaitAll].
const Whole = WaitAll

// Causes is the former name of [WaitCauses].
//
// Deprecated: Use [WaitCauses].
const Causes = WaitCauses

// None is the former name of [WaitNone].
//
// Deprecated: Use [WaitNone].
const None = WaitNone
