package raftlog

// Where is the former name of [AddressResolver].
//
// Deprecated: Use [AddressResolver].
type Where = AddressResolver
