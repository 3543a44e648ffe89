// Package client queries a cluster through the admin API of its nodes and the files in its data
// directory. It is not a KMS client; use any AWS SDK for that.
//
// Most queries go to all Regions concurrently. Some need the Region's Raft leader, and others fall
// back to another node. A Region that does not respond is called silent, and is listed next to the
// partial result. A Region's life is its recovery epoch, which each recovery increases.
//
//	c, err := client.Open(".meridian", note)
//	lags, silent := c.Lag(ctx)
//
// [ConfirmLeader] checks a node's claim to lead its Region, and [CheckPortOwner] detects another
// cluster on this one's ports. [RecordAuditEnd] stores where a stopped node's audit log ended, so
// that the log can still be verified after a recovery.
//
// A Client holds no connections and is safe for concurrent use. It does not change the cluster,
// except through the KMS requests that [Client.Call] sends.
package client
