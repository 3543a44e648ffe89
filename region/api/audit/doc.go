// Package audit writes a node's audit log: one CloudTrail-format JSON record per line for each
// request that the node served.
//
//	l, err := audit.Open(audit.Config{Dir: dir, Region: "eu-west-1", Node: "eu-west-1/2", NewID: uuid.NewString})
//	l.Note(audit.Call{…})
//	defer l.Close()
//
// Logging never blocks a request: Note adds it to a bounded queue that one goroutine drains. Only
// allowlisted request and response fields are recorded, never blobs, and withheld values are also
// redacted from error messages. Records form a SHA-256 hash chain. Files are numbered and rotated
// by size, and the oldest are deleted.
//
// Records can be lost. Those that overflow the queue or fail to be written are counted, and the
// count is logged as an AuditRecordsLost record. A crash loses the queue, and a power loss also
// loses everything written since the last Sync; the next Open logs an AuditLogInterrupted record.
//
// The caller must ensure that only one node logs each request.
//
// A Log is safe for concurrent use. A Reader is not, but may read files while they are being
// written.
package audit
