package kmsapi

import (
	"encoding/json"
	"iter"
	"reflect"
	"slices"
	"sort"
	"time"
)

// A Principal is an authenticated caller.
type Principal struct {
	Account     string `cbor:"1,keyasint"`
	ARN         string `cbor:"2,keyasint"`
	AccessKeyID string `cbor:"3,keyasint"`
}

// An Identity is what authentication found out about a caller beyond its Principal: the policies that hold for it and
// what conditions ask about it. It is package identity's Caller, which knows policies and so cannot be named here.
type Identity interface{ Principal() Principal }

// A Call is what comes with a request beside its input.
type Call struct {
	// RequestID names the request in the answer, the log and the event.
	RequestID string
	// Caller signed the request.
	Caller Principal
	// Identity is the caller with its policies; nil for calls that came by another way than a signature.
	Identity Identity
	// Signature is the request's signature in hexadecimal, made at SignedAt. It is empty for a request without one, and
	// for one whose signature may be used again and again.
	Signature string
	SignedAt  time.Time
	// InvocationID is the same for all attempts of one call of a client; empty if it sent none.
	InvocationID string
	// BodyHash is the SHA-256 of the body as received.
	BodyHash [32]byte
	// Consistency is the level the caller asked for; empty means the default.
	Consistency string
	// Session is the session token the caller sent back; empty if none.
	Session string
	// Region is the Region that the request was signed for.
	Region string
	// SourceIP is the address that the request came from, as the node saw it that it entered by; empty where it is not known.
	SourceIP string
	// UserAgent, SourceARN and SourceAccount are the headers User-Agent, X-Amz-Source-Arn and X-Amz-Source-Account; empty: there is none.
	UserAgent, SourceARN, SourceAccount string
	// Forwarded is set on a request that came over another node.
	Forwarded bool
	// Seeding is set on an operator's request that comes from a seed file.
	Seeding bool
	// Raw is the request as received, for sending it on: the signature covers just that.
	Raw Raw
	// Meant is the ARN of the key that the request's alias named when the call came, if the call deletes the alias: the
	// audit record names that key. Empty if it was not looked up.
	Meant string
	// Recorded says that the call is in the record of calls.
	Recorded bool
	// Asker is what the service keeps of the call while it answers it.
	Asker any
	// Judgements are the decisions about the call, if they are to be reported.
	Judgements any
	// Reply are headers that the service adds to the answer. Set adds them.
	Reply []Header
}

// A Header is one of an answer.
type Header struct{ Name, Value string }

// Raw is a request as received: what its signature covers. The method is always POST and the path /.
type Raw struct {
	// Host is the authority the client addressed; it is signed and not among the headers.
	Host string
	// Query is the part of the URL after the question mark; AWS's clients send none.
	Query string
	// Header are the headers by canonical name. They are the next request's once this one is answered: what may run later, such as a
	// decision that its caller has left, must not read them.
	Header map[string][]string
	// Body is the whole body. It must not be changed.
	Body []byte
}

// Set adds a header to the answer, in place of an earlier one with its name.
func (c *Call) Set(name, value string) {
	c.Reply = append(slices.DeleteFunc(c.Reply, func(h Header) bool { return h.Name == name }), Header{name, value})
}

// Replied returns the value of a header that Set added; empty: none.
func (c *Call) Replied(name string) string {
	for _, h := range c.Reply {
		if h.Name == name {
			return h.Value
		}
	}
	return ""
}

// An Input is a request structure.
type Input interface {
	// UnmarshalJSON decodes a body; its error is a *Fault with SerializationException.
	UnmarshalJSON(body []byte) error
}

// Kind says what an operation does to state.
type Kind int

// Kinds of operations.
const (
	// Metadata operations describe, get and list, and change nothing.
	Metadata Kind = iota
	// DataPlane operations use keys and change nothing.
	DataPlane
	// Mutation operations change state and go through the log.
	Mutation
)

// An Operation is one operation of the service.
type Operation struct {
	Name string
	Kind Kind
	// Page is the output member that holds a page's items; empty if the operation has no pages.
	Page string
	// New makes an empty input.
	New func() Input
	// Errors are the codes the model declares, in its order. It must not be changed.
	Errors []string

	request, answer reflect.Type // answer is nil where there is none
}

// ReadOnly reports whether the operation changes nothing.
func (o *Operation) ReadOnly() bool { return o.Kind != Mutation }

// Mutating reports whether the operation changes state.
func (o *Operation) Mutating() bool { return o.Kind == Mutation }

// ReadOutput reads an output of the operation; nil: it has none, or text is not one.
func (o *Operation) ReadOutput(text []byte) any {
	if o.answer == nil {
		return nil
	}
	out := reflect.New(o.answer).Interface()
	if json.Unmarshal(text, out) != nil {
		return nil
	}
	return out
}

// Lookup finds an operation by its name.
func Lookup(name string) (*Operation, bool) {
	i, found := sort.Find(len(operations), func(i int) int {
		switch other := operations[i].Name; {
		case name < other:
			return -1
		case name > other:
			return 1
		}
		return 0
	})
	if !found {
		return nil, false
	}
	return &operations[i], true
}

// Operations yields all operations by name. They must not be changed.
func Operations() iter.Seq[*Operation] {
	return func(yield func(*Operation) bool) {
		for i := range operations {
			if !yield(&operations[i]) {
				return
			}
		}
	}
}

// operation describes one: O is struct{} where there is no output.
func operation[I, O any, P interface {
	*I
	Input
}](name string, kind Kind, page string, errors ...string) Operation {
	o := Operation{Name: name, Kind: kind, Page: page, Errors: errors, request: reflect.TypeFor[I](), New: func() Input { return P(new(I)) }}
	if answer := reflect.TypeFor[O](); answer != reflect.TypeFor[struct{}]() {
		o.answer = answer
	}
	return o
}
