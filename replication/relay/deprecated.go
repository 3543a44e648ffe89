package relay

// Remedy is the former name of Repair.
//
// Deprecated: Use [Repair].
type Remedy = Repair
