// Package backup creates, verifies, selects and expires backups, and keeps the key ring copies
// that decrypt them.
//
// It maintains one guarantee: a backup that was reported successful and has not expired restores,
// and decrypts every key that has not been deleted since, as long as its files are intact.
//
// A cluster deletes, overwrites or shreds a file only if a record shows that the same data directory
// wrote it, and expires only what its schedule wrote. A restored cluster has a new ID, and a copied data
// directory a new owner ID (see succession.go), so neither changes the earlier files until the operator
// adopts them or confirms a [PrunePlan]. A clone cannot tell that it is one, so each change to a key ring
// is also a compare-and-swap (see twin.go). All destructive operations go through Manager.destroy, which
// checks the owner. DESIGN.md gives the reasons.
//
// A backup holds wrapped key material but no key ring. Every restore or recovery of a Region starts
// a new life (recovery epoch) with a new generation of the ring, which cannot decrypt all backups
// of earlier lives. A ring directory therefore keeps one copy per generation:
//
//	root.key, keystore, cluster.json           the current copy of the first cluster to write here
//	generations/REGION.LIFE.GENERATION.VERSION the same files, manifest.json and materials
//
// A copy is written under a temporary name and committed by renaming its directory to the next
// version. The files at the top are hard links that are re-created afterwards.
//
// Each new copy also crypto-shreds the Region's older ones, in two ways. A ring that shares its history
// with the live ring up to some leaf loses the leaves that the live ring has destroyed. Material
// that the Region stored again under another leaf, such as a multi-Region key that a peer sent
// back, is found by its ID in the copy's material index.
//
// [Manager] writes backups and ring directories, [Rings] reads the rings that an operator names,
// [Catalog] remembers where backups are, and [Shredder] shreds ring directories and old node
// directories between backups.
package backup

import "fmt"

// UsageError reports a request that cannot succeed as given.
type UsageError struct{ error }

// Unwrap returns the cause.
func (e UsageError) Unwrap() error { return e.error }

func usagef(format string, args ...any) error { return UsageError{fmt.Errorf(format, args...)} }

// Logf reports progress and warnings to the operator.
type Logf = func(format string, args ...any)
