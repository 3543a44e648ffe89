package node

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/sts"
)

// auditor writes the node's audit log: the requests that package region does not log itself, and the events
// that no request to this Region caused. Its fields are set as the node's components open.
type auditor struct {
	config  *Config
	history *logHistory
	log     *audit.Log
	region  *region.Region

	// lastAuditable is an upper bound on the sequence number of the newest applied log record that
	// contains an auditable event.
	lastAuditable atomic.Uint64
	// deletedFrom maps the keyengine.Ref of a deleted key to its *kmsapi.UsedStore, until the deletion
	// is audited.
	deletedFrom sync.Map
}

// openAudit opens this node's audit log. It must run before the node serves requests.
func (n *Node) openAudit() (err error) {
	c := &n.config
	n.auditor.log, err = audit.Open(audit.Config{
		Dir: c.Dir.Audit(), Region: c.Region.Name, Node: c.Node.Name, NewID: uuid.NewString,
		Resolve: n.auditor.resolveKeyARN, Now: func() int64 { return n.region.Now() }, Logger: c.Logger,
	})
	if err != nil {
		return err
	}
	n.addCleanup(n.auditor.log.Close)
	return nil
}

// startAuditLoops starts two goroutines: one writes service-initiated events to the audit log, and
// the other polls the other nodes for the latest position and hash of their audit logs.
func (n *Node) startAuditLoops() error {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { n.auditor.auditEvents(ctx) })
	wg.Go(func() { n.heads.poll(ctx) })
	n.addCleanup(func() { cancel(); wg.Wait() })
	return nil
}

// resolveKeyARN resolves a key ID, ARN or alias for a caller in account. It returns the key's ARN,
// or "" if no key matches.
func (a *auditor) resolveKeyARN(account, id string) string {
	if key, ok := a.region.ResolveKey(account, id); ok {
		return key.String()
	}
	return ""
}

// auditSTSRequest writes an authenticated STS request to the audit log. STS requests are never
// forwarded, so each is logged once.
func (a *auditor) auditSTSRequest(o sts.Outcome) {
	if o.Operation == "" || o.Caller == nil {
		return
	}
	c := audit.STSCall{
		Name: o.Operation, RequestID: o.RequestID, Caller: o.Caller, SourceIP: o.SourceIP, UserAgent: o.UserAgent,
		Role: o.Role, Seconds: o.Seconds, Err: o.Err, At: a.region.Now(),
	}
	if o.Issued != nil {
		c.AccessKeyID, c.Expires, c.Session = o.Issued.AccessKeyID, o.Issued.Expires, o.Issued.Caller
	}
	a.log.RecordSTS(c)
}

// auditRejectedRequest writes a KMS request to the audit log if it failed before reaching package
// region, which logs all other requests.
func (a *auditor) auditRejectedRequest(o awsjson.Outcome) {
	if c, ok := o.AuditRejection(a.region.Now); ok {
		a.log.Record(c)
	}
}
