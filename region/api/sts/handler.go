package sts

import (
	"cmp"
	"encoding/base64"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/api/sessions"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// Service is the SigV4 service name of STS.
const Service = "sts"

// GlobalRegion is the signing Region of clients that use the global STS endpoint.
const GlobalRegion = "us-east-1"

// maxBody is the request body limit in bytes. It easily fits a session policy and 50 tags.
const maxBody = 128 << 10

// Session durations in seconds, as at AWS.
const (
	minSessionSeconds  = 900
	defaultRoleSeconds = 3600
	defaultUserSeconds = 12 * 3600
	maxUserSeconds     = 36 * 3600
	maxRootSeconds     = 3600
)

// Config configures a Handler.
type Config struct {
	// Verifier verifies signatures scoped to the "sts" service.
	Verifier interface {
		Verify(r *http.Request, body []byte) (sigv4.Signed, *kmsapi.Error)
	}
	Sessions  *sessions.Store
	Partition string
	Region    string
	RequestID func() string
	Now       func() time.Time
	Logger    *slog.Logger
	// Observe, if set, is called with each request's outcome before the response is written. It
	// must not block.
	Observe func(Outcome)
}

// An Outcome describes a completed STS request, for auditing.
type Outcome struct {
	Operation, RequestID string
	Caller               *identity.Caller // nil if authentication failed
	SourceIP, UserAgent  string
	Role                 *identity.AssumeRole // parsed AssumeRole input, if any
	Seconds              int32                // requested session duration; 0 means the default
	Issued               *sessions.Issued     // the new session, if any; contains its secret key
	Err                  *kmsapi.Error        // nil on success
}

// A Handler serves STS requests. Create one with New.
type Handler struct{ config Config }

var _ http.Handler = (*Handler)(nil)

// New returns a Handler with the given configuration.
func New(config Config) *Handler { return &Handler{config} }

// Matches reports whether r is an STS request: it is signed for STS, or it is unsigned and uses the
// AWS query protocol rather than the JSON protocol of KMS.
func Matches(r *http.Request) bool {
	switch sigv4.ScopeService(r) {
	case Service:
		return true
	case "":
		return r.Header.Get("X-Amz-Target") == "" && (isForm(r) || r.URL.Query().Has("Action"))
	}
	return false
}

// ServeHTTP implements [http.Handler].
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	id := h.config.RequestID()
	body, readErr := awsjson.ReadBody(w, r, maxBody)
	if readErr != nil {
		WriteError(w, r, id, readErr)
		return
	}
	outcome := Outcome{RequestID: id, SourceIP: sourceIP(r), UserAgent: r.UserAgent()}
	out, apiErr := h.execute(r, body, &outcome)
	if apiErr != nil {
		apiErr = toSTSError(apiErr)
	}
	outcome.Err = apiErr
	if h.config.Observe != nil {
		h.config.Observe(outcome)
	}
	if apiErr != nil {
		h.config.Logger.Debug("request rejected",
			"request", id, "service", Service, "operation", outcome.Operation, "code", apiErr.Code)
		WriteError(w, r, id, apiErr)
		return
	}
	h.config.Logger.Debug("request", "request", id, "service", Service, "operation", outcome.Operation)
	writeResult(w, r, id, outcome.Operation, out)
}

// sourceIP returns the IP address of the connection's peer.
func sourceIP(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return ""
	}
	return host
}

// execute authenticates and runs a request, filling in outcome as details become known.
func (h *Handler) execute(r *http.Request, body []byte, outcome *Outcome) (out result, apiErr *kmsapi.Error) {
	validMethod := r.Method == http.MethodPost || r.Method == http.MethodGet
	validPath := r.URL.Path == "/" || r.URL.Path == ""
	if !validMethod || !validPath {
		return nil, &kmsapi.Error{
			Code:    "InvalidAction",
			Message: "STS requests must use GET or POST with the path /.",
			Status:  http.StatusNotFound,
		}
	}

	p, parseErr := readParameters(r, body)
	isWebIdentity := parseErr == nil && p.text("Action") == webIdentityAction
	if !isWebIdentity { // a web identity has no access key
		signed, apiErr := h.config.Verifier.Verify(r, body)
		if apiErr != nil {
			return nil, apiErr
		}
		var ok bool
		outcome.Caller, ok = signed.Identity.(*identity.Caller)
		if !ok {
			return nil, internalError()
		}
	}
	if parseErr != nil { // an authentication error takes precedence
		return nil, parseErr
	}

	caller := outcome.Caller
	if v := p.text("Version"); v != version {
		return nil, kmsapi.Errorf("NoSuchVersion",
			"The requested version (%s) is not valid, it must be %s.", excerpt(v), version)
	}

	outcome.Operation = excerpt(p.text("Action"))
	switch outcome.Operation {
	case "GetCallerIdentity":
		out = &getCallerIdentity{UserID: caller.Attrs.UserID, Account: caller.Attrs.Account, ARN: caller.Attrs.ARN}
	case "AssumeRole":
		out, apiErr = h.assumeRole(caller, p, outcome)
	case webIdentityAction:
		out, apiErr = h.assumeRoleWithWebIdentity(p, outcome)
	case "GetSessionToken":
		out, apiErr = h.getSessionToken(caller, p, outcome)
	case "GetFederationToken":
		out, apiErr = h.getFederationToken(caller, p, outcome)
	default:
		apiErr = kmsapi.Errorf("InvalidAction",
			"Could not find operation %s for version %s", outcome.Operation, version)
		outcome.Operation = ""
	}
	if apiErr == nil {
		apiErr = p.rejectUnused()
	}
	return out, apiErr
}

// assumeRole implements the AssumeRole operation.
func (h *Handler) assumeRole(caller *identity.Caller, p *parameters, outcome *Outcome) (result, *kmsapi.Error) {
	in := identity.AssumeRole{
		RoleARN:     p.text("RoleArn"),
		SessionName: p.text("RoleSessionName"),
		Policy:      p.text("Policy"),
		ExternalID:  p.text("ExternalId"),
		SourceID:    p.text("SourceIdentity"),
		PolicyARNs:  p.list("PolicyArns", "arn"),
		Transitive:  p.list("TransitiveTagKeys", ""),
	}
	options, apiErr := p.sessionOptions()
	if apiErr != nil {
		return nil, apiErr
	}
	in.Seconds = options.seconds
	in.Tags, apiErr = p.tags()
	if apiErr != nil {
		return nil, apiErr
	}
	if apiErr := p.rejectMFA(); apiErr != nil {
		return nil, apiErr
	}
	if apiErr := p.rejectUnused(); apiErr != nil {
		return nil, apiErr
	}

	outcome.Role, outcome.Seconds = &in, in.Seconds
	now := h.config.Now()
	session, apiErr := h.config.Sessions.Directory().AssumeRole(h.requestContext(now, outcome), caller, in)
	if apiErr != nil {
		return nil, apiErr
	}
	issued, apiErr := h.issue(session, now, options)
	if apiErr != nil {
		return nil, apiErr
	}
	outcome.Issued = &issued

	out := &assumeRole{Credentials: revealCredentials(issued), SourceIdentity: session.SourceID}
	out.tokenSize = sizeOf(issued)
	out.AssumedRoleUser.ARN = issued.Caller.Attrs.ARN
	out.AssumedRoleUser.ID = issued.Caller.Attrs.UserID
	out.PackedPolicySize = packedPolicySize(session, issued)
	return out, nil
}

// packedPolicySize returns the token's size as a percentage of the limit, or nil if the session has
// no policies or tags.
func packedPolicySize(s *identity.Session, issued sessions.Issued) *int {
	if s.Policy == "" && len(s.PolicyNames)+len(s.Tags) == 0 {
		return nil
	}
	return new(sizeOf(issued).SessionTokenUtilization)
}

// requestContext returns the context in which a trust policy is evaluated.
func (h *Handler) requestContext(now time.Time, o *Outcome) identity.RequestContext {
	c := identity.RequestContext{
		Partition: h.config.Partition,
		Region:    h.config.Region,
		Now:       now.UnixMilli(),
		Context:   map[string][]string{"aws:SecureTransport": {"true"}},
	}
	if o.SourceIP != "" {
		c.Context["aws:SourceIp"] = []string{o.SourceIP}
	}
	if o.UserAgent != "" {
		c.Context["aws:UserAgent"] = []string{strings.ToValidUTF8(o.UserAgent, "\uFFFD")}
	}
	return c
}

// getSessionToken exchanges the long-term key of an IAM or root user for temporary credentials.
func (h *Handler) getSessionToken(caller *identity.Caller, p *parameters, outcome *Outcome) (result, *kmsapi.Error) {
	if apiErr := p.rejectMFA(); apiErr != nil {
		return nil, apiErr
	}
	options, apiErr := checkUserSession(caller, p, outcome)
	if apiErr != nil {
		return nil, apiErr
	}
	session := &identity.Session{Account: caller.Attrs.Account, Issuer: caller.AccessKeyID}
	issued, apiErr := h.issue(session, h.config.Now(), options)
	if apiErr != nil {
		return nil, apiErr
	}
	outcome.Issued = &issued
	return &getSessionToken{Credentials: revealCredentials(issued), tokenSize: sizeOf(issued)}, nil
}

// getFederationToken exchanges the long-term key of an IAM or root user for the credentials of a
// federated user. It adds the details for the audit log to outcome.
func (h *Handler) getFederationToken(caller *identity.Caller, p *parameters, outcome *Outcome) (result, *kmsapi.Error) {
	in := identity.AssumeRole{ // this operation takes a subset of AssumeRole's parameters
		SessionName: p.text("Name"),
		Policy:      p.text("Policy"),
		PolicyARNs:  p.list("PolicyArns", "arn"),
	}
	var apiErr *kmsapi.Error
	in.Tags, apiErr = p.tags()
	if apiErr != nil {
		return nil, apiErr
	}
	// This checks the caller and the requested duration, which it stores in outcome.Seconds.
	options, apiErr := checkUserSession(caller, p, outcome)
	if apiErr != nil {
		return nil, apiErr
	}
	now := h.config.Now()
	request := h.requestContext(now, outcome)
	session, apiErr := h.config.Sessions.Directory().GetFederationToken(request, caller, in)
	if apiErr != nil {
		return nil, apiErr
	}
	issued, apiErr := h.issue(session, now, options)
	if apiErr != nil {
		return nil, apiErr
	}
	outcome.Issued = &issued
	out := &getFederationToken{
		Credentials:      revealCredentials(issued),
		PackedPolicySize: packedPolicySize(session, issued),
		tokenSize:        sizeOf(issued),
	}
	out.FederatedUser.ARN, out.FederatedUser.ID = issued.Caller.Attrs.ARN, issued.Caller.Attrs.UserID
	return out, nil
}

// checkUserSession checks the caller and the duration of GetSessionToken or GetFederationToken,
// whose other parameters must have been read. It stores the requested duration in outcome and
// returns the options with its default applied.
func checkUserSession(
	caller *identity.Caller, p *parameters, outcome *Outcome,
) (sessionOptions, *kmsapi.Error) {
	options, apiErr := p.sessionOptions()
	if apiErr != nil {
		return options, apiErr
	}
	if apiErr := p.rejectUnused(); apiErr != nil {
		return options, apiErr
	}
	seconds := options.seconds
	outcome.Seconds = seconds
	switch {
	case caller.Temporary:
		return options, kmsapi.Errorf(identity.AccessDenied,
			"Cannot call %s with session credentials", outcome.Operation)
	case caller.IsService():
		return options, kmsapi.Errorf(identity.AccessDenied, "Services cannot call %s", outcome.Operation)
	}
	if seconds != 0 && (seconds < minSessionSeconds || seconds > maxUserSeconds) {
		return options, kmsapi.Errorf(identity.ValidationError,
			"1 validation error detected: Value '%d' at 'durationSeconds' failed to satisfy constraint: "+
				"Member must have value between %d and %d", seconds, minSessionSeconds, maxUserSeconds)
	}
	options.seconds = cmp.Or(seconds, defaultUserSeconds)
	if caller.IsRoot() { // AWS shortens the session instead of rejecting the request
		options.seconds = min(options.seconds, maxRootSeconds)
	}
	return options, nil
}

// issue creates session credentials. The default duration is that of a role session.
func (h *Handler) issue(s *identity.Session, now time.Time, options sessionOptions) (sessions.Issued, *kmsapi.Error) {
	valid := time.Duration(cmp.Or(options.seconds, defaultRoleSeconds)) * time.Second
	issued, err := h.config.Sessions.Issue(*s, now, valid)
	if missing := options.minTokenSize - len(issued.Token); err == nil && missing > 0 {
		const roundUp = 3 // to a whole group of base64
		s.Padding = make([]byte, base64.StdEncoding.DecodedLen(missing+roundUp))
		issued, err = h.config.Sessions.Issue(*s, now, valid)
	}
	switch {
	case errors.Is(err, sessions.ErrTooLarge):
		return issued, kmsapi.Errorf(identity.PackedPolicyTooLarge,
			"The session policies and tags together are too long for a session token.")
	case err != nil:
		h.config.Logger.Error("failed to issue session credentials", "err", err)
		return issued, internalError()
	}
	return issued, nil
}

func internalError() *kmsapi.Error {
	return &kmsapi.Error{
		Code:    "InternalFailure",
		Message: "The request processing has failed because of an unknown error, exception or failure.",
		Status:  http.StatusInternalServerError,
	}
}
