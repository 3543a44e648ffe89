// Package rows defines the ordered key-value store that the key engine uses. A row is one key-value
// pair.
//
//	var m rows.Memory
//	trial := rows.NewOverlay(&m) // writes to trial do not modify m
//	for key, value := range trial.Scan([]byte("k/"), nil) { … }
//
// The engine reads through a [Reader] and writes through a [Writer]. A node implements them with a
// Pebble batch, and simulations and tests use [Memory]. An [Overlay] buffers the changes of
// commands that are not in the log yet.
//
// No method returns an error. On a disk failure an implementation must stop the process, because
// reporting "not found" would be incorrect.
//
// Every implementation must pass the conformance tests in package rowstest. The types in this
// package start no goroutines and are not safe for concurrent use.
package rows

import "iter"

// A Reader provides read access to an ordered key-value store.
type Reader interface {
	// Get returns the value of key. The caller must not modify the value.
	Get(key []byte) (value []byte, ok bool)
	// Scan yields, in key order, the rows whose key has the prefix and is greater than after. A nil
	// after means no lower bound. Keys and values are read-only and valid only until the next
	// iteration.
	//
	// The loop body may overwrite or delete the current row. Whether the scan observes other writes
	// is unspecified, so collect the keys first.
	Scan(prefix, after []byte) iter.Seq2[[]byte, []byte]
}

// A Writer provides read and write access to an ordered key-value store. Its reads observe its own
// writes.
type Writer interface {
	Reader
	// Put sets the value of key. The Writer takes ownership of both slices.
	Put(key, value []byte)
	// Delete removes key, if it exists.
	Delete(key []byte)
}
