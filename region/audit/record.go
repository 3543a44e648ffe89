package audit

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// What records say of themselves and of the service.
const (
	eventVersion = "1.08"
	eventSource  = "kms.amazonaws.com"
	internal     = "AWS Internal"
	keyType      = "AWS::KMS::Key"

	apiCall      = "AwsApiCall"
	serviceEvent = "AwsServiceEvent"
)

// Limits of what a caller can put into a record, in bytes.
const (
	maxParameters = 100 << 10 // of requestParameters and of responseElements; more is left out
	maxMessage    = 4 << 10
	maxAgent      = 1 << 10
)

// A Call is what is noted of a call that was answered. What it points to must not change afterwards.
type Call struct {
	Operation *kmsapi.Operation
	Call      *kmsapi.Call
	Input     kmsapi.Input  // nil: the request could not be read
	Output    any           // what was answered: a structure of kmsapi, another node's JSON, or nil
	Fault     *kmsapi.Fault // nil: the call succeeded
	At        int64         // Region time, ms since 1970
}

// recorder makes records. It is used by one goroutine.
type recorder struct {
	config  *Config
	members *planner
	end     chain // of the log with what was made by now

	// The record of a call, and room for its parts. The next call has them again.
	call                   entry
	identity, asked, added []byte
	about                  [4]resource
}

// Writer returns an encoder of audit records, for callers without a Log: each record ends as a line does. One goroutine
// uses it.
func Writer(c Config) func(*Call) []byte {
	r := newRecorder(&c)
	return func(call *Call) []byte { return r.appendCall(nil, call) }
}

func newRecorder(c *Config) *recorder { return &recorder{config: c, members: newPlanner()} }

// appendCall appends the record of a call: one line, or one for each account when a key belongs to another one.
func (r *recorder) appendCall(b []byte, noted *Call) []byte {
	c := *noted
	if text, isText := c.Output.(json.RawMessage); isText { // another node answered
		c.Output = c.Operation.ReadOutput(text)
	}
	keys := r.keysOf(&c)
	entry := r.entryOf(&c, keys)
	owners := ownersOf(keys, c.Call.Caller.Account)
	if len(owners) == 0 || denied(c.Fault) {
		return entry.append(b, r, c.Call.Caller.Account)
	}
	entry.shared = r.config.NewID()
	b = entry.append(b, r, c.Call.Caller.Account)
	entry.identity = foreignIdentity(identity.Of(c.Call), c.Call.Caller.Account)
	for _, owner := range owners {
		entry.id = r.config.NewID()
		b = entry.append(b, r, owner)
	}
	return b
}

// ownersOf returns the accounts of keys but the caller's.
func ownersOf(keys []resource, caller string) (owners []string) {
	for _, k := range keys {
		if k.account != caller && !slices.Contains(owners, k.account) {
			owners = append(owners, k.account)
		}
	}
	return owners
}

// denied says whether the caller learned nothing but that it may not: its key's owner is not told.
func denied(f *kmsapi.Fault) bool { return f != nil && f.Code == kmsapi.AccessDeniedException }

// entry is what a record holds, apart from the account that receives it.
type entry struct {
	identity       []byte
	at             int64
	name           string
	source, agent  string
	code, message  string
	parameters     []byte
	elements       []byte
	additional     []byte
	requestID, id  string
	shared         string
	readOnly       bool
	of             string // event source; empty: the key service
	about          []resource
	kind           string
	serviceDetails []byte
}

func (r *recorder) entryOf(c *Call, keys []resource) *entry {
	r.identity = callerIdentity(r.identity[:0], c.Call)
	e := &r.call
	*e = entry{
		identity: r.identity, at: c.At, name: c.Operation.Name,
		source: c.Call.SourceIP, agent: clip(c.Call.UserAgent, maxAgent), requestID: c.Call.RequestID,
		readOnly: c.Operation.ReadOnly(), about: keys, kind: apiCall,
	}
	if c.Input != nil {
		r.asked = r.structure(r.asked[:0], c.Input)
		e.parameters, e.about = r.asked, append(keys, r.aliasOf(c)...)
	}
	if c.Fault == nil && keyengine.TracksUse(c.Operation.Name) && len(keys) > 0 {
		e.id = keyengine.UseEventID(keys[0].arn, c.Call.RequestID) // GetKeyLastUsage names it
	} else {
		e.id = r.config.NewID()
	}
	if c.Fault != nil {
		e.code, e.message = c.Fault.Code, r.messageOf(c)
		return e
	}
	if c.Operation.Mutating() {
		e.elements = r.elementsOf(c, keys)
	}
	if id := textIn(c.Output, "KeyMaterialId"); id != "" && e.elements == nil {
		o := object{r.added[:0]}
		o.begin("")
		o.text("keyMaterialId", id)
		o.end()
		r.added, e.additional = o.b, o.b
	}
	return e
}

// structure writes a request or an answer into room that is empty.
func (r *recorder) structure(room []byte, s any) []byte {
	b := r.members.appendStruct(slices.Grow(room, usual), reflect.ValueOf(s).Elem())
	if len(b) > maxParameters {
		return nil
	}
	return b
}

// elementsOf writes the answer of an operation that changed something. Those that answer nothing name their key.
func (r *recorder) elementsOf(c *Call, keys []resource) []byte {
	if c.Output != nil {
		if b := r.structure(nil, c.Output); len(b) > len("{}") {
			return b
		}
	}
	if len(keys) == 0 {
		return nil
	}
	var o object
	o.begin("")
	o.text("keyId", keys[0].arn)
	o.end()
	return o.b
}

// messageOf is the message of a fault without what is withheld of the request.
func (r *recorder) messageOf(c *Call) string {
	message := clip(c.Fault.Message, maxMessage)
	if c.Input == nil {
		return message
	}
	for _, secret := range r.members.secretsOf(nil, reflect.ValueOf(c.Input).Elem()) {
		if secret != "" {
			message = strings.ReplaceAll(message, secret, "HIDDEN_DUE_TO_SECURITY_REASONS")
		}
	}
	return message
}

// append writes the record as one line, for the account that receives it.
func (e *entry) append(b []byte, r *recorder, recipient string) []byte {
	o, config := object{b}, r.config
	o.begin("")
	o.text("eventVersion", eventVersion)
	o.raw("userIdentity", e.identity)
	at := time.UnixMilli(e.at).UTC()
	o.name("eventTime")
	o.b = append(at.AppendFormat(append(o.b, '"'), time.RFC3339), '"')
	o.text("eventSource", orElse(e.of, eventSource))
	o.text("eventName", e.name)
	o.text("awsRegion", config.Region)
	o.text("sourceIPAddress", e.source)
	o.text("userAgent", e.agent)
	o.text("errorCode", e.code)
	o.text("errorMessage", e.message)
	o.raw("requestParameters", e.parameters)
	o.raw("responseElements", e.elements)
	if e.additional != nil {
		o.raw("additionalEventData", e.additional)
	}
	o.text("requestID", e.requestID)
	o.text("eventID", e.id)
	o.boolean("readOnly", e.readOnly)
	e.resources(&o)
	o.text("eventType", e.kind)
	o.boolean("managementEvent", true)
	o.text("recipientAccountId", recipient)
	o.text("sharedEventID", e.shared)
	if e.serviceDetails != nil {
		o.raw("serviceEventDetails", e.serviceDetails)
	}
	o.text("eventCategory", "Management")
	o.name("meridian")
	o.begin("")
	o.text("node", config.Node)
	o.number("timeMillis", e.at)
	r.end.number++
	o.number("number", int64(r.end.number))
	if r.end.last != [32]byte{} {
		o.name("previous")
		o.b = append(hex.AppendEncode(append(o.b, '"'), r.end.last[:]), '"')
	}
	o.end()
	o.end()
	r.end.last = sha256.Sum256(o.b[len(b):])
	return append(o.b, '\n')
}

// resource is what a call is about.
type resource struct{ account, kind, arn string }

func (e *entry) resources(o *object) {
	if len(e.about) == 0 {
		return
	}
	o.name("resources")
	o.b = append(o.b, '[')
	for i, one := range e.about {
		if i > 0 {
			o.b = append(o.b, ',')
		}
		o.begin("")
		o.text("accountId", one.account)
		o.text("type", one.kind)
		o.text("ARN", one.arn)
		o.end()
	}
	o.b = append(o.b, ']')
}

func orElse(s, otherwise string) string {
	if s == "" {
		return otherwise
	}
	return s
}

// clip bounds what a caller sent.
func clip(s string, most int) string {
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "")
}
