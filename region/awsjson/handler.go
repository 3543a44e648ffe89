package awsjson

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/eventlog/panics"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/audit"
	"github.com/meridian-kms/meridian/region/sigv4"
)

// DefaultMaxBody is the limit on bodies unless the Config says otherwise.
const DefaultMaxBody = 1 << 20

// A Verifier finds the signer of a request, and the Region that it was signed for.
type Verifier interface {
	VerifyCall(kmsapi.Raw) (sigv4.Signed, *kmsapi.Fault)
}

// Config is what a Handler needs.
type Config struct {
	Verifier Verifier
	// Dispatch answers a validated call. An error that a caller may see is a *kmsapi.Fault; any other is a defect or a
	// failure inside and reaches the caller as KMSInternalException without its text.
	Dispatch func(ctx context.Context, op *kmsapi.Operation, call *kmsapi.Call, in kmsapi.Input) (any, error)
	// Admit, if set, may refuse a validated call, such as one too many.
	Admit func(op *kmsapi.Operation, call *kmsapi.Call, in kmsapi.Input) *kmsapi.Fault
	// RequestID makes the id of a request, a UUID.
	RequestID func() string
	// Node names this node in answers.
	Node string
	// Log gets internal failures as errors, other answers of 500 and more as warnings (once: by the node that the caller
	// reached), and each request at level debug; nil discards.
	Log *slog.Logger
	// MaxBody limits bodies in bytes; zero means DefaultMaxBody.
	MaxBody int64
	// Observe, if set, is told how each request ended.
	Observe func(Outcome)
}

// An Outcome is how a request ended.
type Outcome struct {
	// Operation is empty if the request named none that exists.
	Operation string
	// Code is the fault's code; empty after success.
	Code   string
	Status int
	Took   time.Duration

	// Call is the call; its Caller is empty if no signature was verified.
	Call *kmsapi.Call
	// Input is the request, nil if it was not decoded; Output what was answered, nil if there is no output.
	Input  kmsapi.Input
	Output any
	// Fault is what was answered instead of an output; nil after success.
	Fault *kmsapi.Fault
}

// Undecided is what is to be recorded of a call that was refused before a Region could decide about it: by the node that its caller
// reached. A call without a valid signature is not recorded: strangers must not fill disks.
func (o *Outcome) Undecided(now func() int64) (c audit.Call, ok bool) {
	op, known := kmsapi.Lookup(o.Operation)
	if !known || o.Call.Recorded || o.Call.Forwarded || o.Call.Caller.Account == "" {
		return c, false
	}
	return audit.Call{Operation: op, Call: o.Call, Input: o.Input, Output: o.Output, Fault: o.Fault, At: now()}, true
}

// A Handler serves requests. New makes one.
type Handler struct {
	config Config
	always http.Header // of every answer
}

var _ http.Handler = (*Handler)(nil)

// New makes a Handler.
func New(config Config) *Handler {
	if config.MaxBody == 0 {
		config.MaxBody = DefaultMaxBody
	}
	if config.Log == nil {
		config.Log = slog.New(slog.DiscardHandler)
	}
	return &Handler{config: config, always: http.Header{
		"Content-Type":  {ContentType},
		"Cache-Control": {"no-cache, no-store, must-revalidate, private"},
		"Expires":       {"0"},
		"Pragma":        {"no-cache"},
		NodeHeader:      {config.Node},
	}}
}

// A Request is a request taken off its transport.
type Request struct {
	// ID is the request id; empty lets the handler make one.
	ID string
	// Raw is the request as its client sent it.
	Raw kmsapi.Raw
	// Forwarded is set if another node sent it on.
	Forwarded bool
	// SourceIP is the address of the sender; empty if that is not known.
	SourceIP string
	// Answer gets the headers of the answer; nil: they get a map of their own.
	Answer http.Header
	// Room is where the body of the answer goes if it fits: an empty slice.
	Room []byte
}

// An Answer is a response before it is put on its transport.
type Answer struct {
	Status int
	Header http.Header
	Body   []byte
}

// Handle answers a request. It never panics, whatever the service does.
func (h *Handler) Handle(ctx context.Context, q Request) Answer {
	start := time.Now()
	if q.ID == "" {
		q.ID = h.config.RequestID()
	}
	call := &kmsapi.Call{RequestID: q.ID, Forwarded: q.Forwarded, SourceIP: q.SourceIP, Raw: q.Raw}
	op, ok := kmsapi.Lookup(operationName(q.Raw.Header))
	var in kmsapi.Input
	var out any
	var body []byte
	var err error
	if ok {
		in, out, body, err = h.perform(ctx, op, call, q.Room)
	} else {
		op, err = &kmsapi.Operation{}, &kmsapi.Fault{Code: kmsapi.UnknownOperationException}
	}
	status := http.StatusOK
	if err != nil {
		status, body = h.refuse(call, op.Name, in, err, start)
	} else {
		h.finish(Outcome{Operation: op.Name, Status: status, Took: time.Since(start), Call: call, Input: in, Output: out}, slog.LevelDebug)
	}
	return Answer{Status: status, Header: h.header(q.Answer, call), Body: body}
}

// perform goes from the received request to the service's output and the body that says it. It returns the input, too, as
// soon as it is decoded.
func (h *Handler) perform(ctx context.Context, op *kmsapi.Operation, call *kmsapi.Call, room []byte) (in kmsapi.Input, out any, body []byte, err error) {
	defer func() {
		if p := recover(); p != nil {
			out, err = nil, &panicError{panics.Details(p)}
		}
	}()
	if in, err = h.admit(op, call); err != nil {
		return in, nil, nil, err
	}
	if out, err = h.config.Dispatch(ctx, op, call, in); err == nil && out != nil {
		body, err = encode(room, out)
	}
	return in, out, body, err
}

// admit checks a request in AWS's order, and returns the input as soon as it is decoded.
func (h *Handler) admit(op *kmsapi.Operation, call *kmsapi.Call) (in kmsapi.Input, err error) {
	signed, fault := h.config.Verifier.VerifyCall(call.Raw)
	if fault != nil {
		return nil, fault
	}
	call.Caller, call.Identity, call.Region = signed.Caller, signed.Identity, signed.Region
	call.Signature, call.SignedAt, call.BodyHash = signed.Signature, signed.At, signed.BodyHash
	if err := readHeaders(call); err != nil {
		return nil, err
	}
	decoded := op.New()
	if err := decoded.UnmarshalJSON(call.Raw.Body); err != nil {
		return nil, err
	}
	if err := kmsapi.Validate(decoded); err != nil {
		return decoded, err
	}
	if h.config.Admit != nil {
		if fault := h.config.Admit(op, call, decoded); fault != nil {
			return decoded, fault
		}
	}
	return decoded, nil
}

// operationName takes the operation's name from the target header, empty if there is none.
func operationName(header http.Header) string {
	targets := header["X-Amz-Target"]
	if len(targets) != 1 {
		return ""
	}
	service, name, _ := strings.Cut(targets[0], ".")
	if service != kmsapi.TargetPrefix {
		return ""
	}
	return name
}

// encode writes an output as JSON. Go's default of escaping <, > and & would be correct too, but is
// not what AWS sends.
func encode(room []byte, out any) ([]byte, error) {
	if answer, ok := kmsapi.Append(room, out); ok {
		return answer, nil
	}
	var body bytes.Buffer // of a fault, or an answer that is JSON already
	enc := json.NewEncoder(&body)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(out); err != nil {
		return nil, fmt.Errorf("encode %T: %w", out, err)
	}
	return bytes.TrimSuffix(body.Bytes(), []byte("\n")), nil
}

// panicError is a panic of the service.
type panicError struct{ details slog.Attr }

// Error implements error.
func (*panicError) Error() string { return "panic" }

// refuse answers with a fault; what is no fault becomes one that tells the caller nothing.
func (h *Handler) refuse(call *kmsapi.Call, operation string, in kmsapi.Input, err error, start time.Time) (status int, body []byte) {
	var fault *kmsapi.Fault
	said := !errors.As(err, &fault) || fault == nil
	if said {
		fault = kmsapi.Errorf(kmsapi.KMSInternalException, "The request was rejected because of an internal failure. The request can be retried.")
		h.logFailure(call, operation, err)
	}
	status = fault.StatusCode()
	level := slog.LevelDebug
	if status >= http.StatusInternalServerError && !said && !call.Forwarded { // the node that the caller reached says it
		level = slog.LevelWarn
	}
	h.finish(Outcome{
		Operation: operation, Code: fault.Code, Status: status, Took: time.Since(start), Call: call, Input: in, Fault: fault,
	}, level)
	return status, faultBody(fault)
}

// faultBody writes a fault as AWS does: without a message where there is none, and with a capital in denials.
func faultBody(fault *kmsapi.Fault) []byte {
	said := struct {
		Type    string `json:"__type"`
		Message string `json:"message,omitempty"`
		Denial  string `json:"Message,omitempty"`
	}{Type: fault.Code, Message: fault.Message}
	if fault.Code == kmsapi.AccessDeniedException {
		said.Message, said.Denial = "", fault.Message
	}
	body, err := encode(nil, said)
	if err != nil {
		panic(err) // two strings always encode
	}
	return body
}

func (h *Handler) logFailure(call *kmsapi.Call, operation string, err error) {
	attributes := []any{"request", call.RequestID, "operation", operation, "account", call.Caller.Account, "error", err}
	var p *panicError
	if errors.As(err, &p) {
		attributes = append(attributes, p.details)
	}
	if errors.Is(err, context.Canceled) {
		h.config.Log.Debug("request was given up", attributes...)
		return
	}
	h.config.Log.Error("request failed", attributes...)
}

// reason is what a fault of the service says, for the log. What it says about a caller's mistake may repeat what the
// caller sent, and is left out.
func reason(f *kmsapi.Fault) string {
	if f == nil || f.StatusCode() < http.StatusInternalServerError {
		return ""
	}
	return f.Message
}

// finish logs how a request ended, and calls Observe.
func (h *Handler) finish(o Outcome, level slog.Level) {
	if h.config.Log.Enabled(context.Background(), level) {
		h.config.Log.Log(context.Background(), level, "request", "request", o.Call.RequestID, "operation", o.Operation,
			"account", o.Call.Caller.Account, "status", o.Status, "code", o.Code, "why", reason(o.Fault), "took", o.Took)
	}
	if h.config.Observe != nil {
		h.config.Observe(o)
	}
}
