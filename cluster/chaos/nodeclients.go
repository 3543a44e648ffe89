package chaos

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// Mean delays between the requests of the clients that stay with one node.
const (
	nodeReaderPace = 300 * time.Millisecond
	nodeWriterPace = 700 * time.Millisecond
)

// The operations of those clients. Disabling a key or changing its policy shows whether a node encrypts from a
// stale cache, and deleting imported material makes the Region shred it during the fault.
var (
	nodeReads = []weighted{
		{3, Local, "DescribeKey", false},
		{2, Local, "Encrypt", false},
		{1, Mobile, "DescribeKey", false},
	}
	nodeWrites = []weighted{
		{5, Local, "UpdateKeyDescription", false},
		{1, Local, "PutKeyPolicy", false},
		{1, Local, "DisableKey", false},
		{2, Local, "EnableKey", false},
		{2, Mobile, "UpdateKeyDescription", false},
		{1, Imported, "ImportKeyMaterial", false},
		{1, Imported, "DeleteImportedKeyMaterial", false},
	}
)

// startNodeClients gives each node a reader and a writer, which connect to it directly and use the first key of a
// class.
//
// The other clients go from node to node and from key to key, so during a partition all of them soon wait for a node
// that cannot respond. Here, the writers on the majority's side keep changing the few keys that the reader of a
// partitioned node keeps asking for, and any stale response shows.
func (r *run) startNodeClients(ctx context.Context, wg *sync.WaitGroup) {
	stream := MaxClients // numbers the random streams, after those of the other clients
	for _, region := range r.report.Shape.Regions {
		for i := range r.report.Shape.Nodes {
			start := func(role string, mix []weighted, pace time.Duration) {
				const defaultConsistency = ""
				directly := 2*i + 1 // see clientFactory.address
				name := fmt.Sprintf("%s %s/%d", role, region, i+1)
				c := r.factory.newClient(name, defaultConsistency, directly, r.keys)
				script := NewScript(r.Seed, stream, Shape{Regions: []string{region}}, pace)
				script.setMix(mix)
				script.firstKeys = true
				stream++
				wg.Go(func() { c.work(ctx, script) })
			}
			start("reader", nodeReads, nodeReaderPace)
			start("writer", nodeWrites, nodeWriterPace)
		}
	}
}
