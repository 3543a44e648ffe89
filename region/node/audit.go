package node

import (
	"context"
	"sync"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/region/audit"
	"github.com/meridian-kms/meridian/region/awsjson"
	"github.com/meridian-kms/meridian/region/sts"
)

// openAudit opens this node's audit log. It must run before the node serves requests.
func (n *Node) openAudit() (err error) {
	c := &n.config
	n.audit, err = audit.Open(audit.Config{
		Dir: c.Dir.Audit(), Region: c.Region.Name, Node: c.Node.Name, NewID: uuid.NewString,
		Resolve: n.resolveKeyARN, Now: func() int64 { return n.region.Now() }, Logger: c.Logger,
	})
	if err != nil {
		return err
	}
	n.addCleanup(n.audit.Close)
	return nil
}

// startAuditLoops starts two goroutines: one writes service-initiated events to the audit log, and
// the other polls the other nodes for the latest position and hash of their audit logs.
func (n *Node) startAuditLoops() error {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { n.auditEvents(ctx) })
	wg.Go(func() { n.heads.poll(ctx) })
	n.addCleanup(func() { cancel(); wg.Wait() })
	return nil
}

// resolveKeyARN resolves a key ID, ARN or alias for a caller in account. It returns the key's ARN,
// or "" if no key matches.
func (n *Node) resolveKeyARN(account, id string) string {
	if key, ok := n.region.ResolveKey(account, id); ok {
		return key.String()
	}
	return ""
}

// auditSTSRequest writes an authenticated STS request to the audit log. STS requests are never
// forwarded, so each is logged once.
func (n *Node) auditSTSRequest(o sts.Outcome) {
	if o.Operation == "" || o.Caller == nil {
		return
	}
	c := audit.TokenCall{
		Name: o.Operation, RequestID: o.RequestID, Caller: o.Caller, SourceIP: o.SourceIP, UserAgent: o.UserAgent,
		Role: o.Role, Seconds: o.Seconds, Fault: o.Fault, At: n.region.Now(),
	}
	if o.Issued != nil {
		c.AccessKeyID, c.Expires, c.Became = o.Issued.AccessKeyID, o.Issued.Expires, o.Issued.Caller
	}
	n.audit.NoteToken(c)
}

// auditRejectedRequest writes a KMS request to the audit log if it failed before reaching package
// region, which logs all other requests.
func (n *Node) auditRejectedRequest(o awsjson.Outcome) {
	if c, ok := o.AuditRejection(n.region.Now); ok {
		n.audit.Note(c)
	}
}
