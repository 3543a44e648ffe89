package chaos

import (
	"context"
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
)

// Mean delays between the requests of the clients that use only a few keys.
const (
	nodeReaderPace = 300 * time.Millisecond
	nodeWriterPace = 700 * time.Millisecond
	familyPace     = 500 * time.Millisecond
)

// roamingLevels are the consistency levels of the readers that go from node to node.
var roamingLevels = []string{"session", "bounded=500"}

// roamingTimeout exceeds the time for which a lagging node waits to catch up with a session token.
const roamingTimeout = 2500 * time.Millisecond

// The operations of those clients. Disabling a key or changing its policy or grants shows whether a node encrypts
// from a stale cache, and deleting imported material makes the Region shred it during the fault.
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
		{1, Local, "CreateGrant", false},
		{2, Local, "RevokeGrant", false},
		{2, Mobile, "UpdateKeyDescription", false},
		{1, Imported, "ImportKeyMaterial", false},
		{1, Imported, "DeleteImportedKeyMaterial", false},
	}
	// Every Region sends these to one multi-Region key, so that they race with one another's replication.
	familyWrites = []weighted{
		{3, Churn, "ReplicateKey", false},
		{3, Churn, "UpdatePrimaryRegion", false},
		{1, Churn, "RotateKeyOnDemand", false},
		{1, Churn, "EnableKeyRotation", false},
		{2, Churn, "ScheduleKeyDeletion", false},
		{3, Churn, "CancelKeyDeletion", false},
		{1, Churn, "DisableKey", false},
		{4, Churn, "EnableKey", false},
		{2, Churn, "DescribeKey", false},
	}
	importerRequests = []weighted{
		{5, expiringKeys, "ImportKeyMaterial", false},
		{1, expiringKeys, "DeleteImportedKeyMaterial", false},
		{2, expiringKeys, "RotateKeyOnDemand", false},
		{2, expiringKeys, "Encrypt", false},
		{2, expiringKeys, "Decrypt", false},
		{1, expiringKeys, "DescribeKey", false},
	}
)

// startNodeClients gives each node a reader and a writer, which connect to it directly and use the first key of a
// class.
//
// The other clients go from node to node and from key to key, so during a partition all of them soon wait for a node
// that cannot respond. Here, the writers on the majority's side keep changing the few keys that the reader of a
// partitioned node keeps asking for, and any stale response shows.
//
// Each Region also gets an importer of key material, roaming readers if it has several nodes, and a writer of a
// multi-Region key if there are other Regions.
func (r *run) startNodeClients(ctx context.Context, wg *sync.WaitGroup) {
	const defaultConsistency, throughGateway = "", 0
	shape := r.report.Shape
	stream := MaxClients // numbers the random streams, after those of the other clients
	for home, region := range shape.Regions {
		start := func(c *client, mix []weighted, pace time.Duration) {
			script := NewScript(r.Seed, stream, shape, pace)
			script.setMix(mix)
			script.firstKeys = true
			script.home = home
			stream++
			wg.Go(func() { c.work(ctx, script) })
		}
		for i := range shape.Nodes {
			node := fmt.Sprintf("%s/%d", region, i+1)
			reader := r.factory.newClient("reader "+node, defaultConsistency, directlyTo(i), r.keys)
			start(reader, nodeReads, nodeReaderPace)
			writer := r.factory.newClient("writer "+node, defaultConsistency, directlyTo(i), r.keys)
			start(writer, nodeWrites, nodeWriterPace)
		}
		if shape.Nodes > 1 {
			for _, level := range roamingLevels {
				start(r.newRoamingClient(region, level), nodeReads, nodeReaderPace)
			}
		}
		importer := r.factory.newClient("importer "+region, defaultConsistency, throughGateway, r.keys)
		importer.generator.Unusual = true // for expiry dates and further materials
		start(importer, importerRequests, nodeWriterPace)
		if len(shape.Regions) > 1 {
			writer := r.factory.newClient("family "+region, defaultConsistency, throughGateway, r.keys)
			start(writer, familyWrites, familyPace)
		}
	}
}

// newRoamingClient returns a client that sends each request to the next node of the Region, and does not wait long
// for a partitioned one. It therefore brings a recent session token to a node that lags.
func (r *run) newRoamingClient(region, level string) *client {
	c := r.factory.newClient("roamer "+region+" "+level, level, 0, r.keys)
	c.timeout = roamingTimeout
	requests := 0
	nextNode := func(o *kms.Options) {
		requests++
		o.BaseEndpoint = new("http://" + r.factory.address(region, directlyTo(requests)))
	}
	c.options = []reflect.Value{reflect.ValueOf(nextNode)}
	return c
}

// directlyTo returns the number of a client that connects to the i-th node; see clientFactory.address.
func directlyTo(i int) int { return 2*i + 1 }
