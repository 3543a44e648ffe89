package history

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Client identifies a recorded caller. Use one per goroutine, because the checkers assume that a
// client's requests never overlap.
type Client struct {
	Name   string
	Region string
	Level  string // consistency level sent with each request, if not empty

	Account      string // the account of the client's credentials; empty for the default account
	DefaultLevel string // the cluster's consistency level, if it has one

	// Direct is set if the client bypasses the gateway. An attempt of a write that it gave up can then take effect
	// even after a retry was rejected, so the outcome of such a write is unknown.
	Direct bool
}

// Middleware returns an option for kms.Options.APIOptions that records each request, with its
// retries, as one entry. At the session consistency level, it also sends the newest session token
// that the client has received, so that no response reflects an older state than the client has seen.
func (r *Recorder) Middleware(c Client) func(*middleware.Stack) error {
	var tokens session // remembers the newest token, and is the middleware that puts it in a header
	sendsToken := c.Level == "session"
	return func(stack *middleware.Stack) error {
		if c.Level != "" {
			if err := smithyhttp.SetHeaderValue("X-Meridian-Consistency", c.Level)(stack); err != nil {
				return err
			}
		}
		if sendsToken {
			if err := stack.Build.Add(&tokens, middleware.After); err != nil {
				return err
			}
		}
		var e Entry // the SDK builds a stack for each request
		if err := stack.Deserialize.Add(r.identifyAttempts(&e), middleware.After); err != nil {
			return err
		}
		// The Initialize step runs once per request, outside the SDK's retry loop.
		return stack.Initialize.Add(middleware.InitializeMiddlewareFunc("MeridianHistory",
			func(ctx context.Context, in middleware.InitializeInput, next middleware.InitializeHandler) (
				out middleware.InitializeOutput, meta middleware.Metadata, err error,
			) {
				op := awsmiddleware.GetOperationName(ctx)
				request := fieldsOf(in.Parameters)
				e = Entry{
					Client:    c.Name,
					Region:    c.Region,
					Account:   omitIfEqual(c.Account, DefaultAccount),
					Operation: op,
					Start:     r.Now(),
					Request:   r.digest.request(request), // replaces secrets with HMACs
				}
				e.setConsistencyLevel(c.Level, c.DefaultLevel)
				if sendsToken {
					e.SentToken = tokens.newest() // the token that this request carries
				}
				out, meta, err = next.HandleInitialize(ctx, in)
				e.End = r.Now()
				r.setOutcome(&e, request, out.Result, meta, err)
				e.noteAttempts(meta)
				if c.Direct && e.Outcome == Rejected && leftAttempt(op, meta) {
					e.Outcome = Unknown
				}
				tokens.observe(e.Session) // the token in the response
				r.Add(e)
				return out, meta, err
			}), middleware.After)
	}
}

// setOutcome fills in the entry's outcome and response from the result of an SDK call.
func (r *Recorder) setOutcome(e *Entry, request fields, result any, meta middleware.Metadata, err error) {
	if raw, ok := awsmiddleware.GetRawResponse(meta).(*smithyhttp.Response); ok && raw != nil {
		e.setResponseHeaders(raw.Header)
	}
	if err == nil {
		e.Outcome = OK
		e.Response = r.digest.response(e, request, fieldsOf(result))
		return
	}
	if response, ok := errors.AsType[*smithyhttp.ResponseError](err); ok && response.Response != nil {
		e.setResponseHeaders(response.Response.Header)
	}
	e.Outcome, e.Code = outcomeOfError(e.Operation, err)
}

// outcomeOfError returns the outcome and the error code of an SDK call, or of one attempt, that failed with err.
func outcomeOfError(op string, err error) (Outcome, string) {
	status := 0
	if response, ok := errors.AsType[*smithyhttp.ResponseError](err); ok && response.Response != nil {
		status = response.HTTPStatusCode()
	}
	apiErr, ok := errors.AsType[smithy.APIError](err)
	if status == 0 || !ok {
		return Unknown, ""
	}
	return outcome(op, status, apiErr.ErrorCode())
}

// leftAttempt reports whether a failed SDK call was a write, and had an attempt with an unknown outcome.
func leftAttempt(op string, meta middleware.Metadata) bool {
	attempts, _ := retry.GetAttemptResults(meta)
	return isWrite(op) && slices.ContainsFunc(attempts.Results, func(attempt retry.AttemptResult) bool {
		result, _ := outcomeOfError(op, attempt.Err)
		return result == Unknown
	})
}

// noteAttempts sets e.Attempts and e.ThrottledIDs from the attempts of an SDK call.
func (e *Entry) noteAttempts(meta middleware.Metadata) {
	attempts, _ := retry.GetAttemptResults(meta)
	if len(attempts.Results) > 1 {
		e.Attempts = len(attempts.Results)
	}
	for _, attempt := range attempts.Results {
		id, _ := awsmiddleware.GetRequestIDMetadata(attempt.ResponseMetadata)
		_, code := outcomeOfError(e.Operation, attempt.Err)
		if code == kmsapi.ThrottlingException && slices.Contains(e.EarlierIDs, id) {
			e.ThrottledIDs = append(e.ThrottledIDs, id)
		}
	}
}

// setResponseHeaders copies the node, session token, caller and staleness from the response headers.
func (e *Entry) setResponseHeaders(h http.Header) {
	e.Node, e.Session = h.Get("X-Meridian-Node"), h.Get("X-Meridian-Session")
	if account := h.Get("X-Meridian-Account"); account != "" {
		e.Account = omitIfEqual(account, DefaultAccount)
	}
	e.Caller = h.Get("X-Meridian-Caller")
	if strings.HasSuffix(e.Caller, ":iam::"+cmp.Or(e.Account, DefaultAccount)+":root") {
		e.Caller = Root
	}
	e.SoftAuth = h.Get("X-Meridian-Authorization") == "soft"
	if h.Get("X-Meridian-Stale-Position") != "" {
		e.Injected = StaleRead
	}
}

// StaleRead is the value of [Entry.Injected] for a response from an earlier state.
const StaleRead = "stale-read"

// session is SDK middleware that attaches the newest received session token to each request.
type session struct {
	mu    sync.Mutex
	token string
}

func (*session) ID() string { return "MeridianSession" }

func (s *session) observe(token string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	log, seq, ok := ParseSessionToken(token)
	knownLog, knownSeq, _ := ParseSessionToken(s.token)
	// A recovered Region has a new log, whose positions start lower, and ignores tokens of the former one.
	if ok && (log != knownLog || seq > knownSeq) {
		s.token = token
	}
}

func (s *session) newest() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.token
}

func (s *session) HandleBuild(ctx context.Context, in middleware.BuildInput, next middleware.BuildHandler) (
	middleware.BuildOutput, middleware.Metadata, error,
) {
	token := s.newest()
	if req, ok := in.Request.(*smithyhttp.Request); ok && token != "" {
		req.Header.Set("X-Meridian-Session", token)
	}
	return next.HandleBuild(ctx, in)
}

// maxToken is the maximum length of a session token, in bytes.
const maxToken = 200

// requestToken returns the session token in the request headers, or "" if it is missing or
// malformed.
func requestToken(h http.Header) string {
	token := h.Get("X-Meridian-Session")
	if _, _, ok := ParseSessionToken(token); !ok || len(token) > maxToken {
		return ""
	}
	return token
}

// ParseSessionToken splits a session token into a prefix that identifies a Region's log and a
// sequence number in that log.
func ParseSessionToken(token string) (logID string, seq uint64, ok bool) {
	dot := strings.LastIndexByte(token, '.')
	if dot < 0 {
		return "", 0, false
	}
	seq, err := strconv.ParseUint(token[dot+1:], 10, 64)
	return token[:dot], seq, err == nil
}
