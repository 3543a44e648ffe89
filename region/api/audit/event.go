package audit

import (
	"github.com/meridian-kms/meridian/internal/truncate"
	"github.com/meridian-kms/meridian/keyengine"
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
	// RotationType, Origin and PreviousMaterial are set only for RotateKey events.
	RotationType     string
	Origin           string
	PreviousMaterial string
	// Material is the ID of the key material that became current or expired, if any.
	Material string
	// Store is the custom key store of a deleted key, or nil.
	Store *kmsapi.UsedStore
	// Err is the API error if the action failed, or nil.
	Err *kmsapi.Error
}

// RecordEvent queues an audit record for e. Like [Log.Record], it never blocks.
func (l *Log) RecordEvent(e Event) { l.enqueue(&queueItem{event: &e, size: 1024}) }

// appendEvent appends to b the CloudTrail record for an action that had no local API request, such as
// an automatic rotation. It is an AwsServiceEvent, unless event.API marks an action that CloudTrail
// logs as an AwsApiCall although KMS initiates it.
func (r *recorder) appendEvent(b []byte, event *Event) []byte {
	e := &entry{
		identity: ownIdentity(event.Key.Account),
		at:       event.At,
		name:     event.Name,
		source:   internal,
		agent:    internal,
		id:       event.ID,
		affected: []resource{{event.Key.Account, keyType, event.Key.String()}},
		kind:     serviceEvent,
	}
	if event.Caller != nil { // the action continues a client's request to another Region
		r.setRemoteCaller(e, event)
	}
	if event.Input != nil {
		e.parameters = r.structure(nil, event.Input) // as JSON, in a new buffer
	}
	if denied(event.Err) {
		e.omitParameters() // CloudTrail leaves requestParameters null after AccessDeniedException
	}

	// The outcome is an API error, a response, or else the details of a service event.
	switch {
	case event.Err != nil:
		e.code, e.message = event.Err.Code, truncate.Bytes(event.Err.Message, maxMessage, "")
		e.denial = event.denial()
	case event.Output != nil:
		e.elements = r.structure(nil, event.Output)
	case event.API, event.Name == "DeleteKey": // these records name the key in responseElements
		var o object
		o.beginUnnamed()
		o.text("keyId", event.Key.String())
		o.end()
		e.elements = o.b
	default:
		e.serviceDetails = serviceDetails(event)
	}

	if event.Store != nil { // the custom key store of a deleted key
		var o object
		o.beginUnnamed()
		o.store(event.Name, event.Store)
		o.end()
		e.additional = o.b
	}
	if event.API {
		e.kind = apiCall
		e.requestID = orElse(e.requestID, event.ID) // without a client's request, the event ID stands in
	}
	return e.append(b, r, event.Key.Account)
}

// denial describes the checks by which this Region rejected another Region's request after its response, or is nil.
func (e *Event) denial() *kmsapi.Denial {
	check := kmsapi.CheckPrimary
	var kind keyengine.KeyKind
	if e.Name == "CreateKey" {
		check = kmsapi.CheckReplica
		kind.Spec, _ = kmsapi.Text(e.Input, "KeySpec")
		kind.Usage, _ = kmsapi.Text(e.Input, "KeyUsage")
		kind.Origin, _ = kmsapi.Text(e.Input, "Origin")
	}
	at := e.At
	if e.Caller != nil && e.Caller.RequestTime != 0 {
		at = e.Caller.RequestTime
	}
	return keyengine.RemoteDenial(e.Err, check, e.Key, kind, at)
}

// serviceDetails returns the serviceEventDetails of an event that is not an API call.
func serviceDetails(event *Event) []byte {
	var o object
	o.beginUnnamed()
	if event.Name == "RotateKey" {
		o.text("rotationType", event.RotationType)
		o.text("keyOrigin", event.Origin)
		o.text("previousKeyMaterialId", event.PreviousMaterial)
		o.text("currentKeyMaterialId", event.Material)
		o.text("keyId", event.Key.ID)
	} else {
		o.text("keyId", event.Key.ID)
		o.text("keyMaterialId", event.Material)
	}
	o.end()
	return o.b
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
