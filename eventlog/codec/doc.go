// Package codec encodes and decodes a Region's events and log entries.
//
// Each event type has a permanent number and a versioned body. The encoding is canonical, so equal
// events produce equal bytes on every node. Old encodings must remain readable forever; golden
// files hold an example of every type and version.
//
// Decoders are strict, bound their input and never panic on malformed data. They return
// format.ErrNewer for an unknown type or version. A node that finds such an event in its log must
// stop, because it cannot apply an event that its peers have applied.
//
// A feature level is the Region-wide version that gates new encodings during a rolling upgrade. A
// family is one multi-Region key, and its key record is the state that its primary replicates to
// the other Regions.
package codec
