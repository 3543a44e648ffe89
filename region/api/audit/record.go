package audit

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/internal/truncate"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Fixed values of CloudTrail record fields.
const (
	eventVersion = "1.11"
	eventSource  = "kms.amazonaws.com"
	internal     = "AWS Internal"
	keyType      = "AWS::KMS::Key"

	apiCall      = "AwsApiCall"
	serviceEvent = "AwsServiceEvent"
)

// Size limits in bytes for the client-controlled parts of an audit record.
const (
	maxParameters = 100 << 10 // larger requestParameters or responseElements are omitted
	maxMessage    = 4 << 10
	maxAgent      = 1 << 10
)

// A Call is a completed KMS request to be recorded. The values that it points to must not be
// modified afterwards.
type Call struct {
	Operation *kmsapi.Operation
	Call      *kmsapi.Call
	Input     kmsapi.Input  // nil if the request could not be parsed
	Output    any           // a kmsapi response struct, raw JSON from another node, or nil
	Err       *kmsapi.Error // nil on success
	At        int64         // Region time in Unix milliseconds
	Seq       uint64        // the last log record that the response reflects, or 0
}

// recorder encodes audit records. It is not safe for concurrent use.
type recorder struct {
	config *Config
	fields *planner
	end    chain // hash chain tip after the last encoded record
	// rotation, if not nil, is added to the next record.
	rotation *rotation

	// Scratch space, reused for every record to avoid allocations.
	call                    entry
	identity, params, added []byte
	affected                [4]resource
}

// Writer returns a function that encodes a request as newline-terminated audit records, for use
// without a Log. The function is not safe for concurrent use.
func Writer(c Config) func(*Call) []byte {
	r := newRecorder(&c)
	return func(call *Call) []byte { return r.appendCall(nil, call) }
}

func newRecorder(c *Config) *recorder { return &recorder{config: c, fields: newPlanner()} }

// appendCall appends the audit record for a request. A cross-account request produces one record
// per account.
func (r *recorder) appendCall(b []byte, noted *Call) []byte {
	c := *noted
	if text, isText := c.Output.(json.RawMessage); isText { // response forwarded from another node
		c.Output = c.Operation.ReadOutput(text)
	}
	keys := r.keysOf(&c)
	entry := r.entryOf(&c, keys)
	owners := ownersOf(keys, c.Call.Caller.Account)
	if len(owners) == 0 || denied(c.Err) {
		return entry.append(b, r, c.Call.Caller.Account)
	}
	entry.shared = r.config.NewID()
	b = entry.append(b, r, c.Call.Caller.Account)
	entry.identity = foreignIdentity(identity.CallerOf(c.Call), c.Call.Caller.Account)
	for _, owner := range owners {
		entry.id = r.config.NewID()
		b = entry.append(b, r, owner)
	}
	return b
}

// ownersOf returns the distinct accounts that own keys, excluding the caller's account.
func ownersOf(keys []resource, caller string) (owners []string) {
	for _, k := range keys {
		if k.account != caller && !slices.Contains(owners, k.account) {
			owners = append(owners, k.account)
		}
	}
	return owners
}

// denied reports whether err is AccessDeniedException, which is not logged to the key owner's
// account.
func denied(err *kmsapi.Error) bool { return err != nil && err.Code == kmsapi.AccessDeniedException }

// recordedCode returns CloudTrail's spelling of an API error code.
func recordedCode(code string) string {
	if code == kmsapi.AccessDeniedException {
		return "AccessDenied"
	}
	return code
}

// entry holds the fields of an audit record, except for the recipient account.
type entry struct {
	identity       []byte
	at             int64
	name           string
	source, agent  string
	code, message  string
	parameters     []byte
	omitted        []byte // parameters that CloudTrail leaves out; see omitParameters
	elements       []byte
	additional     []byte
	requestID, id  string
	shared         string
	readOnly       bool
	eventSource    string // eventSource; empty means KMS
	affected       []resource
	kind           string
	serviceDetails []byte
	injected       string // effect of the fault rule that applied to the request
	caller         *identity.Caller
	seq            uint64
	hasRecipient   bool // a denied request had an attestation document
	denial         *kmsapi.Denial
}

// entryOf collects the fields of the CloudTrail record for the completed request c, which used the
// given KMS keys. As in CloudTrail, only successful mutations have response elements. The entry reuses
// r's buffers, so it is valid until the next call.
func (r *recorder) entryOf(c *Call, keys []resource) *entry {
	r.identity = callerIdentity(r.identity[:0], c.Call)
	e := &r.call
	*e = entry{
		identity:  r.identity,
		at:        c.At,
		name:      c.Operation.Name,
		source:    c.Call.SourceIP,
		agent:     truncate.Bytes(c.Call.UserAgent, maxAgent, ""),
		requestID: c.Call.RequestID,
		readOnly:  c.Operation.ReadOnly(),
		affected:  keys,
		kind:      apiCall,
		injected:  c.Call.Injected,
		caller:    identity.CallerOf(c.Call),
		seq:       c.Seq,
	}
	if c.Call.ViaService != "" { // an AWS service made the request for the caller
		e.source = c.Call.ViaService + ".amazonaws.com"
		e.agent = e.source
	}

	if c.Input != nil {
		e.parameters = r.parametersOf(c)
		e.affected = r.resourcesOf(c, keys) // adds the alias that the request manages, if any
	}
	if denied(c.Err) || keyNotFound(c, keys) {
		e.omitParameters() // CloudTrail leaves requestParameters null after these two errors
	}
	e.hasRecipient = denied(c.Err) && kmsapi.Member[*kmsapi.RecipientInfo](c.Input, "Recipient") != nil

	// GetKeyLastUsage returns the event ID of a key's last use, so that ID is derived instead of random.
	countsAsKeyUse := c.Err == nil && keyengine.TracksUse(c.Operation.Name) && len(keys) > 0
	if countsAsKeyUse {
		e.id = keyengine.UseEventID(keys[0].arn, c.Call.RequestID)
	} else {
		e.id = r.config.NewID()
	}

	e.additional = r.additionalOf(c)
	switch {
	case c.Err != nil: // an API error
		e.code, e.message = c.Err.Code, r.messageOf(c)
		e.denial = c.Call.Used.Denial
	case c.Operation.Mutating():
		e.elements = r.elementsOf(c, keys)
	}
	return e
}

// parametersOf returns the requestParameters of a request, or nil if it has none to record.
func (r *recorder) parametersOf(c *Call) []byte {
	if c.Operation.Name == "GenerateRandom" {
		return nil
	}
	r.params = r.structure(r.params[:0], withDefaults(c.Input))
	// CloudTrail shows the peer's public key. Only success proves that the blob is not a private key.
	if in, ok := c.Input.(*kmsapi.DeriveSharedSecretRequest); ok && c.Call.Used.Key.ARN != "" && c.Err == nil {
		o := object{r.params[:len(r.params)-1]} // reopen the object
		o.text("publicKey", base64.StdEncoding.EncodeToString(in.PublicKey))
		o.end()
		r.params = o.b
	}
	return nonEmpty(r.params)
}

// keyNotFound reports whether a request failed because its KeyId names no key.
func keyNotFound(c *Call, keys []resource) bool {
	if c.Err == nil || c.Err.Code != kmsapi.NotFoundException {
		return false
	}
	return len(keys) == 0 && textIn(c.Input, "KeyId") != ""
}

// omitParameters makes requestParameters null, as CloudTrail does if a request is denied or its key does
// not exist. The parameters move to the field "meridian", because explaining a denial needs the
// encryption context, and searching by key needs the KeyId.
func (e *entry) omitParameters() { e.omitted, e.parameters = e.parameters, nil }

// structure encodes a request or response into the empty buffer buf. It returns nil if the result
// exceeds maxParameters.
func (r *recorder) structure(buf []byte, s any) []byte {
	b := r.fields.appendStruct(slices.Grow(buf, initialBufSize), reflect.ValueOf(s).Elem())
	if len(b) > maxParameters {
		return nil
	}
	return b
}

// elementsOf returns the responseElements of a mutating operation. CloudTrail adds the key's ARN to
// an empty response, and to that of CreateGrant.
func (r *recorder) elementsOf(c *Call, keys []resource) []byte {
	var o object
	if c.Output != nil {
		o.b = r.structure(nil, c.Output)
	}
	empty := len(o.b) <= len("{}")
	switch {
	case empty && len(keys) == 0:
		return nil
	case empty:
		o.b = []byte("{")
	case c.Operation.Name == "CreateGrant" && len(keys) > 0:
		o.b = o.b[:len(o.b)-1] // reopen the object
	default:
		return o.b
	}
	o.text("keyId", keys[0].arn)
	o.end()
	return o.b
}

// messageOf returns the API error message, redacting any request values that the audit log must not
// record.
func (r *recorder) messageOf(c *Call) string {
	message := truncate.Bytes(c.Err.Message, maxMessage, "")
	if c.Input == nil {
		return message
	}
	return redact(message, r.fields.secretsOf(nil, reflect.ValueOf(c.Input).Elem()))
}

// redact replaces the secrets in message with a marker. It makes one pass, because a short secret can also
// occur in the marker, and the message would then grow with each further pass.
func redact(message string, secrets []string) string {
	// A Replacer prefers its earlier arguments, and one secret may be a prefix of another.
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	var pairs []string
	for _, secret := range secrets {
		if secret != "" && strings.Contains(message, secret) {
			pairs = append(pairs, secret, "HIDDEN_DUE_TO_SECURITY_REASONS")
		}
	}
	if len(pairs) == 0 {
		return message
	}
	return strings.NewReplacer(pairs...).Replace(message)
}

// append appends the CloudTrail record for the recipient account as one line of JSON. The extra field
// "meridian" holds what CloudTrail lacks, including a sequence number and the previous line's hash, which link
// the records into a hash chain. append then advances r.end, the tip of that chain.
func (e *entry) append(b []byte, r *recorder, recipient string) []byte {
	o, config := object{b}, r.config // o appends JSON to b; its method text omits an empty value
	o.beginUnnamed()
	o.text("eventVersion", eventVersion)
	o.raw("userIdentity", e.identity)
	at := time.UnixMilli(e.at).UTC()
	o.name("eventTime")
	o.b = append(o.b, '"')
	o.b = at.AppendFormat(o.b, time.RFC3339)
	o.b = append(o.b, '"')
	o.text("eventSource", orElse(e.eventSource, eventSource))
	o.text("eventName", e.name)
	o.text("awsRegion", config.Region)
	o.text("sourceIPAddress", e.source)
	o.text("userAgent", e.agent)
	o.text("errorCode", recordedCode(e.code))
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
	o.begin("meridian")
	o.text("node", config.Node)
	// injected is the kind of fault that was injected into the request, if any.
	o.text("injected", e.injected)
	// Policies can test these parts of a session, which CloudTrail's fields omit.
	if c := e.caller; c != nil && c.Temporary && len(c.Policies.Session)+len(c.RemoteCaller().Tags) > 0 {
		o.boolean("sessionPolicy", len(c.Policies.Session) > 0)
		o.boolean("sessionTags", len(c.RemoteCaller().Tags) > 0)
		o.raw("principalTags", appendMap(nil, c.Attrs.Tags)) // the role's tags, overridden by the session's
	}
	if e.hasRecipient { // policies can test its attestation document, which is not recorded
		o.boolean("recipient", true)
	}
	if e.denial != nil {
		text, _ := json.Marshal(e.denial) // strings and numbers always encode
		o.raw("denial", text)
	}
	if e.seq != 0 { // unlike the time, this tells whether the request saw a given write
		o.number("seq", int64(e.seq))
	}
	if e.omitted != nil { // parameters that CloudTrail leaves out of its own field
		o.raw("requestParameters", e.omitted)
	}
	o.number("timeMillis", e.at)
	if r.rotation != nil {
		r.rotation.appendTo(&o)
		r.rotation = nil
	}
	r.end.number++
	o.number("number", int64(r.end.number))
	if r.end.last != [32]byte{} { // the first record has no predecessor
		o.name("previous")
		o.b = append(o.b, '"')
		o.b = hex.AppendEncode(o.b, r.end.last[:])
		o.b = append(o.b, '"')
	}
	o.end() // of "meridian"
	o.end() // of the record

	r.end.last = sha256.Sum256(o.b[len(b):]) // this record only, without its newline
	return append(o.b, '\n')
}

// resource is an element of a CloudTrail record's resources list.
type resource struct{ account, kind, arn string }

func (e *entry) resources(o *object) {
	if len(e.affected) == 0 {
		return
	}
	o.name("resources")
	o.b = append(o.b, '[')
	for i, one := range e.affected {
		if i > 0 {
			o.b = append(o.b, ',')
		}
		o.beginUnnamed()
		o.text("accountId", one.account)
		o.text("type", one.kind)
		o.text("ARN", one.arn)
		o.end()
	}
	o.b = append(o.b, ']')
}

func orElse(s, fallback string) string {
	if s == "" {
		return fallback
	}
	return s
}
