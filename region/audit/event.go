package audit

import (
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// service is the service principal recorded when KMS continues a request in another Region.
const service = "kms.amazonaws.com"

// An Event is an action that a Region took without a local API request, such as an automatic
// rotation or the continuation of a request sent to another Region.
type Event struct {
	// ID is the same on every node that records the event, so that readers can deduplicate it.
	ID   string
	Name string // such as RotateKey
	At   int64  // Region time in Unix milliseconds
	// Key is the affected KMS key. Its account receives the audit record.
	Key arn.Key
	// API is set for actions that CloudTrail logs as AwsApiCall although KMS initiates them.
	API bool
	// Caller identifies the originating request in another Region. It is nil if absent or unknown.
	Caller *identity.RemoteCaller
	// Input and Output are the request and response to record. Either may be nil.
	Input  kmsapi.Input
	Output any
	// RotationType is set only for RotateKey events.
	RotationType string
	// Fault is the API error if the action failed, or nil.
	Fault *kmsapi.Error
}

// NoteEvent queues an audit record for e. Like [Log.Note], it never blocks.
func (l *Log) NoteEvent(e Event) { l.enqueue(&queueItem{event: &e, size: 1024}) }

// appendEvent appends the audit record for event to b.
func (r *recorder) appendEvent(b []byte, event *Event) []byte {
	e := &entry{
		identity: ownIdentity(event.Key.Account), at: event.At, name: event.Name, source: internal, agent: internal,
		id: event.ID, affected: []resource{{event.Key.Account, keyType, event.Key.String()}}, kind: serviceEvent,
	}
	if event.Caller != nil {
		r.setRemoteCaller(e, event)
	}
	if event.Input != nil {
		e.parameters = r.structure(nil, event.Input)
	}
	var o object
	o.begin("")
	switch {
	case event.Fault != nil:
		e.code, e.message = event.Fault.Code, clip(event.Fault.Message, maxMessage)
	case event.Output != nil:
		e.elements = r.structure(nil, event.Output)
	case event.API:
		o.text("keyId", event.Key.String())
		o.end()
		e.elements = o.b
	default:
		o.text("rotationType", event.RotationType)
		o.text("keyId", event.Key.ID)
		o.end()
		e.serviceDetails = o.b
	}
	if event.API {
		e.kind = apiCall
	}
	return e.append(b, r, event.Key.Account)
}

// setRemoteCaller attributes e to the caller and request ID of the originating Region. As in
// CloudTrail, an UpdatePrimaryRegion record lists no resources.
func (r *recorder) setRemoteCaller(e *entry, event *Event) {
	e.identity = identityOf(nil, event.Caller.AuditCaller(), service)
	e.requestID, e.source, e.agent = event.Caller.RequestID, service, service
	if event.Name == "UpdatePrimaryRegion" {
		e.affected = nil
	}
}
