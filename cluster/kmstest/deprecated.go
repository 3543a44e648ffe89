package kmstest

import (
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/base/testkit"
)

// Writers is a background workload that creates and uses keys.
//
// Deprecated: This helper is meant for Meridian's own tests.
type Writers = testkit.Writers

// Write starts n goroutines that create keys with client u.
//
// Deprecated: This helper is meant for Meridian's own tests.
func Write(u User, n int) *Writers { return testkit.Write(u, n) }

// Unique appends a random UUID to a prefix.
//
// Deprecated: This helper is meant for Meridian's own tests.
func Unique(prefix string) string { return testkit.Unique(prefix) }

// Patient returns a copy of the client that retries long enough to outlast a leader election.
//
// Deprecated: This helper is meant for Meridian's own tests.
func (u User) Patient() User { return u.Trying(testkit.ElectionAttempts) }

// ExternalStore creates an external key store from the store.json file in dir.
//
// Deprecated: This helper is meant for Meridian's own tests.
func (u User) ExternalStore(dir string) (id string) { return testkit.CreateExternalStore(u, dir) }

// Connect starts connecting a custom key store.
//
// Deprecated: This helper is meant for Meridian's own tests.
func (u User) Connect(store string) { testkit.ConnectStore(u, store) }

// Connected waits until a custom key store is connected.
//
// Deprecated: This helper is meant for Meridian's own tests.
func (u User) Connected(store string) { testkit.AwaitConnected(u, store) }

// MakeExternal creates a KMS key backed by a key in an external key store.
//
// Deprecated: This helper is meant for Meridian's own tests.
func (u User) MakeExternal(store, external string) string {
	return testkit.CreateExternalKey(u, store, external)
}

// Advance is the former name of [KMS.AdvanceClock].
//
// Deprecated: Use [KMS.AdvanceClock].
func (k *KMS) Advance(d time.Duration) {
	k.t.Helper()
	k.AdvanceClock(d)
}

// Cut is the former name of [KMS.Partition]. It blocks only replication: both Regions keep serving
// clients, so it does not exercise failover.
//
// Deprecated: Use [KMS.Partition], or [KMS.StopRegion] to make a Region unavailable.
func (k *KMS) Cut(a, b string) {
	k.t.Helper()
	k.Partition(a, b)
}

// Converge is the former name of [KMS.WaitConverged].
//
// Deprecated: Use [KMS.WaitConverged].
func (k *KMS) Converge() {
	k.t.Helper()
	k.WaitConverged()
}
