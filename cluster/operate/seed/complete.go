package seed

import (
	"context"

	"github.com/meridian-kms/meridian/region/adminapi"
)

// checkBatchBytes is the size at which a batch of keys to check is sent. A node accepts requests of 1 MiB.
const checkBatchBytes = 256 << 10

// completeKeys reports for each key whether an earlier run has left nothing to add: its primary and its replicas exist,
// are finished and have their aliases. It checks many keys with one request.
//
// A key that cannot be checked counts as incomplete. Seeding it then finds the cause, or finds that it is complete.
func completeKeys(ctx context.Context, leaders *LeaderCache, keys []Key) []bool {
	confirmed := make([]int, len(keys)) // the number of Regions in which each key is complete
	batches := map[string]*checkBatch{}
	add := func(i int, region string, aliases []string) {
		if batches[region] == nil {
			batches[region] = &checkBatch{leaders: leaders, region: region, confirmed: confirmed}
		}
		batches[region].add(ctx, i, adminapi.SeedNames{Account: keys[i].Account, KeyID: keys[i].ID, Aliases: aliases})
	}
	for i := range keys {
		k := &keys[i]
		add(i, k.Region, k.Aliases)
		for _, x := range k.Replicas {
			add(i, x.Region, x.Aliases)
		}
	}
	for _, b := range batches {
		b.send(ctx)
	}

	complete := make([]bool, len(keys))
	for i := range keys {
		complete[i] = confirmed[i] == 1+len(keys[i].Replicas)
	}
	return complete
}

// A checkBatch collects the keys to check in one Region.
type checkBatch struct {
	leaders   *LeaderCache
	region    string
	confirmed []int // by index in the file; see completeKeys
	failed    bool  // the Region is not asked again, because each attempt can wait for an election

	names   []adminapi.SeedNames
	indexes []int // of names, in the file
	bytes   int
}

func (b *checkBatch) add(ctx context.Context, index int, names adminapi.SeedNames) {
	const withoutAliases = 100 // bytes of JSON
	b.names = append(b.names, names)
	b.indexes = append(b.indexes, index)
	b.bytes += withoutAliases
	for _, alias := range names.Aliases {
		b.bytes += len(alias)
	}
	if b.bytes >= checkBatchBytes {
		b.send(ctx)
	}
}

// send checks the collected keys, and empties the batch.
func (b *checkBatch) send(ctx context.Context) {
	q := adminapi.SeedCheck{Unfinished: setupPolicyID, Keys: b.names}
	indexes := b.indexes
	b.names, b.indexes = nil, nil
	b.bytes = 0
	if b.failed || len(indexes) == 0 {
		return
	}

	var complete []bool
	err := b.leaders.Do(ctx, b.region, func(ctx context.Context, leader *adminapi.Client) (err error) {
		complete, err = leader.CheckSeeds(ctx, q)
		return err
	})
	if err != nil || len(complete) != len(indexes) {
		b.failed = true
		return
	}
	for i, index := range indexes {
		if complete[i] {
			b.confirmed[index]++
		}
	}
}

// reportComplete reports the primary and the replicas of a key that needs no seeding.
func (s seeder) reportComplete(k *Key) {
	s.reportExisting(k, k.Region, k.Aliases)
	for _, x := range k.Replicas {
		s.reportExisting(k, x.Region, x.Aliases)
	}
}
