// Package backup creates, verifies, selects and expires backups, and saves the key rings that decrypt them.
//
// It maintains one guarantee: nothing but expiry, or a prune that names the key, makes a backup less restorable.
//
// Two rules give that. A backup succeeds only once a key ring was saved from its own state, or it carries its
// wrapping keys itself (cover.go). And a saved ring is never changed, only replaced by one that decrypts all that it
// does (save.go). A backup never outranks or expires one with more of the same log (rank.go), and a restore never
// guesses between two histories (select.go). DESIGN.md gives the reasons.
//
// A ring directory has this layout:
//
//	generations/REGION.LIFE.GENERATION+ID/    root.key, keystore, settings, manifest.json and an index, materials
//	root.key, keystore, cluster.json          hard links to the files of the last backup's ring
//
// [Manager] writes backups and ring directories, [Rings] reads the rings that an operator names, and
// [Catalog] remembers where backups are. A Region's life is its recovery epoch, which each recovery increases.
package backup

import "fmt"

// UsageError reports a request that cannot succeed as given.
type UsageError struct{ error }

// Unwrap returns the cause.
func (e UsageError) Unwrap() error { return e.error }

func usagef(format string, args ...any) error { return UsageError{fmt.Errorf(format, args...)} }

// Logf reports progress and warnings to the operator.
type Logf = func(format string, args ...any)
