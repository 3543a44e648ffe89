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

	"github.com/meridian-kms/meridian/internal/panics"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/api/inject"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// DefaultMaxBody is the default request body limit, in bytes.
const DefaultMaxBody = 1 << 20

// A Verifier authenticates a request and returns its signer and the Region it was signed for.
type Verifier interface {
	VerifyCall(kmsapi.Raw) (sigv4.Signed, *kmsapi.Error)
}

// A viaVerifier is a Verifier that also accepts requests that an AWS service makes for a caller.
type viaVerifier interface {
	VerifyVia(kmsapi.Raw, inject.Via) (sigv4.Signed, *kmsapi.Error)
}

// Config configures a Handler.
type Config struct {
	Verifier Verifier
	// Dispatch executes a validated request. A *kmsapi.Error is returned to the client. Any other
	// error is logged and reported as a generic KMSInternalException.
	Dispatch func(ctx context.Context, op *kmsapi.Operation, call *kmsapi.Call, in kmsapi.Input) (any, error)
	// Admit, if set, can reject a validated request, for example to enforce a quota.
	Admit func(op *kmsapi.Operation, call *kmsapi.Call, in kmsapi.Input) *kmsapi.Error
	// RequestID generates a request ID, which is a UUID.
	RequestID func() string
	// Node is this node's name, sent in the X-Meridian-Node response header.
	Node string
	// Log receives internal failures at error level, other 5xx responses at warning level (only on
	// the node that the client contacted), and all other requests at debug level. It may be nil.
	Log *slog.Logger
	// MaxBody is the request body limit in bytes. Zero means DefaultMaxBody.
	MaxBody int64
	// Observe, if set, is called with the outcome of every request.
	Observe func(Outcome)
}

// An Outcome describes a completed request, for metrics and auditing.
type Outcome struct {
	// Operation is empty if the request did not name a known operation.
	Operation string
	// Code is the API error code, or empty on success.
	Code   string
	Status int
	Took   time.Duration

	// Call is the request's metadata. Call.Caller is empty unless the signature was verified.
	Call *kmsapi.Call
	// Input is nil if the request was not decoded. Output is nil if the operation returned none.
	Input  kmsapi.Input
	Output any
	// Err is the API error returned to the client, or nil on success.
	Err *kmsapi.Error
}

// AuditRejection returns the audit entry for a request that was rejected before the Region could
// audit it. ok is false for forwarded requests, which the receiving node audits, and for
// unauthenticated ones, which could otherwise fill the disk.
func (o *Outcome) AuditRejection(now func() int64) (c audit.Call, ok bool) {
	op, known := kmsapi.Lookup(o.Operation)
	if !known || o.Call.Audited || o.Call.Forwarded || o.Call.Caller.Account == "" {
		return c, false
	}
	return audit.Call{Operation: op, Call: o.Call, Input: o.Input, Output: o.Output, Err: o.Err, At: now()}, true
}

// A Handler serves KMS API requests. Create one with New.
type Handler struct {
	config       Config
	commonHeader http.Header // headers sent with every response
}

var _ http.Handler = (*Handler)(nil)

// New returns a Handler with the given configuration.
func New(config Config) *Handler {
	if config.MaxBody == 0 {
		config.MaxBody = DefaultMaxBody
	}
	if config.Log == nil {
		config.Log = slog.New(slog.DiscardHandler)
	}
	return &Handler{config: config, commonHeader: http.Header{
		"Content-Type":  {ContentType},
		"Cache-Control": {"no-cache, no-store, must-revalidate, private"},
		"Expires":       {"0"},
		"Pragma":        {"no-cache"},
		NodeHeader:      {config.Node},
	}}
}

// A Request is an API request, independent of its transport.
type Request struct {
	// ID is the request ID. If it is empty, the handler generates one.
	ID string
	// Raw is the request exactly as the client sent it.
	Raw kmsapi.Raw
	// Forwarded is true if another node forwarded the request.
	Forwarded bool
	// SourceIP is the client's IP address, or empty if unknown.
	SourceIP string
	// If ResponseHeader is nil, a new map is allocated.
	ResponseHeader http.Header
}

// A Response is an API response, independent of its transport.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

// Handle authenticates, validates and executes one KMS request, and reports its outcome to the log and
// the observer. A panic in Dispatch becomes an internal error response. If r provides it, the
// response reuses the header map r.Answer.
func (h *Handler) Handle(ctx context.Context, r Request) Response {
	start := time.Now()
	if r.ID == "" {
		r.ID = h.config.RequestID()
	}
	call := &kmsapi.Call{RequestID: r.ID, Forwarded: r.Forwarded, SourceIP: r.SourceIP, Raw: r.Raw}
	op, known := kmsapi.Lookup(operationName(r.Raw.Header))
	directive := inject.From(ctx)    // the gateway's instructions for fault injection, if any
	call.Injected = directive.Effect // the name of the injected fault, for the audit log
	call.Nonce = directive.Nonce
	if !known {
		return h.rejectUnknownOperation(call, r.ResponseHeader, start)
	}
	// To inject a fault, the gateway may have a request authenticated but not executed, which tells it the
	// caller. This is unrelated to the DryRun parameter of KMS.
	if directive.DryRun {
		return h.dryRun(op, call, directive, r.ResponseHeader)
	}
	in, out, body, err := h.execute(ctx, op, call)
	if err != nil {
		status, body := h.errorResponse(call, op.Name, in, err, start)
		return Response{Status: status, Header: h.header(r.ResponseHeader, call), Body: body}
	}
	outcome := Outcome{
		Operation: op.Name,
		Status:    http.StatusOK,
		Took:      time.Since(start),
		Call:      call,
		Input:     in,
		Output:    out,
	}
	h.finish(outcome, slog.LevelDebug)
	return Response{Status: http.StatusOK, Header: h.header(r.ResponseHeader, call), Body: body}
}

// rejectUnknownOperation logs and responds to a request that names no KMS operation.
func (h *Handler) rejectUnknownOperation(call *kmsapi.Call, header http.Header, start time.Time) Response {
	const noOperation = ""
	var noInput kmsapi.Input
	apiErr := &kmsapi.Error{Code: kmsapi.UnknownOperationException}
	status, body := h.errorResponse(call, noOperation, noInput, apiErr, start)
	return Response{Status: status, Header: h.header(header, call), Body: body}
}

// execute validates and dispatches a request and encodes its output. It returns the decoded input
// even on error.
func (h *Handler) execute(
	ctx context.Context, op *kmsapi.Operation, call *kmsapi.Call,
) (in kmsapi.Input, out any, body []byte, err error) {
	defer func() {
		if p := recover(); p != nil {
			out, err = nil, &panicError{panics.Details(p)}
		}
	}()
	if in, err = h.decode(op, call, inject.From(ctx).Via); err != nil {
		return in, nil, nil, err
	}
	if h.config.Admit != nil {
		if apiErr := h.config.Admit(op, call, in); apiErr != nil {
			return in, nil, nil, apiErr
		}
	}
	out, err = h.config.Dispatch(ctx, op, call, in)
	if err == nil && out != nil {
		body, err = encode(out)
	}
	return in, out, body, err
}

// decode authenticates, decodes and validates a request, in the same order as AWS, and records the signer
// and the headers in call. via names the AWS service, if any, that makes the request for the caller. The
// decoded input is returned even if validation fails, so that the rejection can be audited with it.
func (h *Handler) decode(op *kmsapi.Operation, call *kmsapi.Call, via inject.Via) (in kmsapi.Input, err error) {
	signed, apiErr := h.authenticate(call, via)
	if apiErr != nil {
		return nil, apiErr
	}
	call.Caller = signed.Caller
	call.Identity = signed.Identity
	call.Region = signed.Region
	call.Signature = signed.Signature
	call.SignedAt = signed.At
	call.BodyHash = signed.BodyHash
	if err := readHeaders(call); err != nil {
		return nil, err
	}
	decoded := op.New()
	if err := decoded.UnmarshalJSON(call.Raw.Body); err != nil {
		return nil, err
	}
	// As in LocalStack, a CreateKey tag can supply the key material. Check that tag's length first, because
	// Validate's error would quote the secret.
	if err := checkMaterialTag(decoded); err != nil {
		return decoded, err
	}
	if err := kmsapi.Validate(decoded); err != nil {
		return decoded, err
	}
	return decoded, nil
}

func (h *Handler) authenticate(call *kmsapi.Call, via inject.Via) (sigv4.Signed, *kmsapi.Error) {
	verifier, ok := h.config.Verifier.(viaVerifier)
	if !ok || via.Service == "" {
		return h.config.Verifier.VerifyCall(call.Raw)
	}
	call.SourceIP = "" // the request comes from the service, so aws:SourceIp does not match the client
	if !via.AsService {
		call.ViaService = via.Service
	}
	return verifier.VerifyVia(call.Raw, via)
}

// dryRun authenticates a request without executing it, so that the gateway can read the caller's
// account and ARN from the response header. If d injects an error, that error is reported as
// the request's outcome, which puts it in the audit log. Otherwise a caller that fails authentication
// gets that error, which is not an outcome, because the gateway only asked who the caller is.
func (h *Handler) dryRun(op *kmsapi.Operation, call *kmsapi.Call, d inject.Directive, header http.Header) Response {
	in, err := h.decode(op, call, d.Via)
	rejection, _ := errors.AsType[*kmsapi.Error](err)
	unidentified := rejection != nil && call.Caller.Account == ""
	if unidentified && d.Code == "" {
		return Response{Status: rejection.StatusCode(), Header: h.header(header, call), Body: rejection.Body()}
	}
	if d.Code != "" { // the injected error takes precedence over the request's own
		apiErr := &kmsapi.Error{Code: d.Code, Message: d.Message, Status: d.Status}
		h.finish(Outcome{
			Operation: op.Name,
			Code:      d.Code,
			Status:    apiErr.StatusCode(),
			Call:      call,
			Input:     in,
			Err:       apiErr,
		}, slog.LevelDebug)
	}
	call.Set(inject.CallerHeader, call.Caller.ARN)
	return Response{Status: http.StatusOK, Header: h.header(header, call)}
}

// operationName returns the operation named by the X-Amz-Target header, or "".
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

// encode encodes out as JSON. Like AWS, it does not escape <, > or &.
func encode(out any) ([]byte, error) {
	var body bytes.Buffer
	enc := json.NewEncoder(&body)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(out); err != nil {
		return nil, fmt.Errorf("encode %T: %w", out, err)
	}
	return bytes.TrimSuffix(body.Bytes(), []byte("\n")), nil
}

// panicError wraps a panic recovered while serving a request.
type panicError struct{ details slog.Attr }

// Error implements error.
func (*panicError) Error() string { return "panic" }

// errorResponse logs a failed request and builds its response. Errors other than API errors become
// a generic KMSInternalException, so that no internal detail leaks.
func (h *Handler) errorResponse(
	call *kmsapi.Call, operation string, in kmsapi.Input, err error, start time.Time,
) (status int, body []byte) {
	var apiErr *kmsapi.Error
	internal := !errors.As(err, &apiErr) || apiErr == nil
	if internal {
		apiErr = kmsapi.Errorf(kmsapi.KMSInternalException,
			"The request was rejected because of an internal failure. The request can be retried.")
		h.logFailure(call, operation, err)
	}
	status = apiErr.StatusCode()
	level := slog.LevelDebug
	// Warn of a 5xx error once, on the node that the client contacted. Internal errors were logged above.
	if status >= http.StatusInternalServerError && !internal && !call.Forwarded {
		level = slog.LevelWarn
	}
	h.finish(Outcome{
		Operation: operation,
		Code:      apiErr.Code,
		Status:    status,
		Took:      time.Since(start),
		Call:      call,
		Input:     in,
		Err:       apiErr,
	}, level)
	return status, apiErr.Body()
}

func (h *Handler) logFailure(call *kmsapi.Call, operation string, err error) {
	attributes := []any{"request", call.RequestID, "operation", operation, "account", call.Caller.Account, "error", err}
	var p *panicError
	if errors.As(err, &p) {
		attributes = append(attributes, p.details)
	}
	if errors.Is(err, context.Canceled) {
		h.config.Log.Debug("request canceled", attributes...)
		return
	}
	h.config.Log.Error("request failed", attributes...)
}

// loggableMessage returns the message of a 5xx error. Messages of client errors are omitted from
// the log because they may echo request data.
func loggableMessage(err *kmsapi.Error) string {
	if err == nil || err.StatusCode() < http.StatusInternalServerError {
		return ""
	}
	return err.Message
}

// finish logs a request's outcome and passes it to Config.Observe.
func (h *Handler) finish(o Outcome, level slog.Level) {
	if h.config.Log.Enabled(context.Background(), level) {
		h.config.Log.Log(context.Background(), level, "request", "request", o.Call.RequestID, "operation", o.Operation,
			"account", o.Call.Caller.Account, "status", o.Status, "code", o.Code, "why", loggableMessage(o.Err),
			"took", o.Took)
	}
	if h.config.Observe != nil {
		o.Input = withoutMaterialTag(o.Input)
		h.config.Observe(o)
	}
}
