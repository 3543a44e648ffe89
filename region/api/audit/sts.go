package audit

import (
	"time"

	"github.com/meridian-kms/meridian/internal/truncate"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// stsSource is the CloudTrail eventSource of STS.
const stsSource = "sts.amazonaws.com"

// An STSCall is a completed STS request to be recorded. It holds no secrets: only the access key
// ID and expiry of issued credentials are kept.
type STSCall struct {
	Name, RequestID     string
	Caller              *identity.Caller
	SourceIP, UserAgent string
	Role                *identity.AssumeRole // nil unless the request is a parsed AssumeRole
	Seconds             int32                // requested session duration; 0 means the default
	AccessKeyID         string               // of the issued credentials; empty if none were issued
	Expires             time.Time            // expiry of the issued credentials
	Session             *identity.Caller     // principal of the new session
	Err                 *kmsapi.Error        // nil on success
	At                  int64                // Region time in Unix milliseconds
}

// RecordSTS queues an audit record for an STS request. Like [Log.Record], it never blocks.
func (l *Log) RecordSTS(c STSCall) {
	size := int64(2048)
	if c.Role != nil {
		size += int64(2 * len(c.Role.Policy))
	}
	l.enqueue(&queueItem{sts: &c, size: size})
}

// appendSTS appends the audit record for an STS request, and a second one if the role belongs to
// another account.
func (r *recorder) appendSTS(b []byte, c *STSCall) []byte {
	e := &entry{
		identity: identityOf(nil, c.Caller, ""), at: c.At, name: c.Name, eventSource: stsSource,
		source: c.SourceIP, agent: truncate.Bytes(c.UserAgent, maxAgent, ""),
		requestID: c.RequestID, id: r.config.NewID(), readOnly: true, kind: apiCall, parameters: stsParameters(c),
	}
	account, owner := c.Caller.Attrs.Account, ""
	if c.Role != nil {
		if p, err := arn.ParsePrincipal(c.Role.RoleARN); err == nil {
			owner = p.Account
			e.affected = []resource{{p.Account, "AWS::IAM::Role", truncate.Bytes(c.Role.RoleARN, maxMessage, "")}}
		}
	}
	if c.Err != nil {
		e.code, e.message = c.Err.Code, truncate.Bytes(c.Err.Message, maxMessage, "")
		e.denial, e.caller = c.Err.Denial, c.Caller
		return e.append(b, r, account)
	}
	e.elements = stsElements(c)
	if owner == "" || owner == account {
		return e.append(b, r, account)
	}
	e.shared = r.config.NewID()
	b = e.append(b, r, account)
	e.identity, e.id = foreignIdentity(c.Caller, account), r.config.NewID()
	return e.append(b, r, owner)
}

// stsParameters returns the requestParameters of an STS request, or nil if empty or too large.
func stsParameters(c *STSCall) []byte {
	var o object
	o.beginUnnamed()
	if in := c.Role; in != nil {
		o.text("roleArn", in.RoleARN)
		o.text("roleSessionName", in.SessionName)
		o.text("externalId", in.ExternalID)
		o.text("sourceIdentity", in.SourceID)
		o.text("policy", in.Policy)
		stsLists(&o, in)
	}
	if c.Seconds != 0 {
		o.number("durationSeconds", int64(c.Seconds))
	}
	o.end()
	if len(o.b) == len("{}") || len(o.b) > maxParameters {
		return nil
	}
	return o.b
}

// stsLists writes the policy ARNs, tags and transitive tag keys of an AssumeRole request.
func stsLists(o *object, in *identity.AssumeRole) {
	if len(in.PolicyARNs) > 0 {
		o.name("policyArns")
		o.b = append(o.b, '[')
		for _, name := range in.PolicyARNs {
			o.b = append(appendComma(o.b), `{"arn":`...)
			o.b = append(appendText(o.b, name), '}')
		}
		o.b = append(o.b, ']')
	}
	if len(in.Tags) > 0 {
		o.begin("principalTags")
		for _, t := range in.Tags {
			o.b = append(appendText(appendComma(o.b), t.Key), ':')
			o.b = appendText(o.b, t.Value)
		}
		o.end()
	}
	if len(in.Transitive) > 0 {
		o.name("transitiveTagKeys")
		o.b = append(o.b, '[')
		for _, key := range in.Transitive {
			o.b = appendText(appendComma(o.b), key)
		}
		o.b = append(o.b, ']')
	}
}

// stsElements returns the responseElements of an STS request, or nil if it issued no credentials.
func stsElements(c *STSCall) []byte {
	if c.AccessKeyID == "" {
		return nil
	}
	var o object
	o.beginUnnamed()
	o.begin("credentials")
	o.text("accessKeyId", c.AccessKeyID)
	o.text("expiration", c.Expires.UTC().Format(dateLayout))
	o.end()
	if c.Role != nil && c.Session != nil {
		o.begin("assumedRoleUser")
		o.text("assumedRoleId", c.Session.Attrs.UserID)
		o.text("arn", c.Session.Attrs.ARN)
		o.end()
		o.text("sourceIdentity", c.Session.SourceIdentity)
	}
	o.end()
	return o.b
}

// appendComma appends a comma unless b ends at the start of a JSON array or object.
func appendComma(b []byte) []byte {
	if last := b[len(b)-1]; last == '[' || last == '{' {
		return b
	}
	return append(b, ',')
}
