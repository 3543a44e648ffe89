package sim

import "github.com/meridian-kms/meridian/keyengine/family"

// A Watcher observes the actions of all simulated Regions in execution order.
type Watcher interface {
	// Decided is called when a command produces events in a Region. The time is in Unix
	// milliseconds.
	Decided(region string, at int64, keyID string, c family.Command, events []family.Event)
	// BackedUp is called when a Region is backed up. A later restore uses the most recent backup.
	BackedUp(region string)
	// Restored is called when a Region is rolled back to its latest backup and starts a new life.
	Restored(region string, life uint64)
}

// noWatcher is the default Watcher, which ignores everything.
type noWatcher struct{}

func (noWatcher) Decided(string, int64, string, family.Command, []family.Event) {}
func (noWatcher) BackedUp(string)                                               {}
func (noWatcher) Restored(string, uint64)                                       {}
