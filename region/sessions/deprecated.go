package sessions

// Keeper is the former name of [Store].
//
// Deprecated: Use [Store].
type Keeper = Store
