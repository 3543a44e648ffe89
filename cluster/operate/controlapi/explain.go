package controlapi

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/cause"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/cloudtrail"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// ExplainedRequest is a request that the server has seen, with the reasons for its outcome.
type ExplainedRequest struct {
	Request                   rules.Call `json:"request"` // Seq and Status are 0 if only the audit log has it
	*adminapi.ExplainResponse            // nil if no policy was evaluated
	Caveat                    string     `json:"caveat,omitempty"` // what was not evaluated
	cause.Explanation
}

// explainRequest explains the request with a given number or request ID, or else the latest one that failed.
func (s *Server) explainRequest(r request, _ none) (json.RawMessage, error) {
	in, err := s.newInspection(r, "region")
	if err != nil {
		return nil, err
	}
	name := in.query.Get("request")
	call, seen := s.findCall(name, in.query.Get("region"))
	var record *cloudtrail.Record
	if seen {
		record, err = awaitRecord(r.Context(), in, call)
	} else {
		record, err = findRecord(r.Context(), in, name)
	}

	x := ExplainedRequest{Request: call}
	switch {
	case err != nil:
		return nil, err
	case record != nil:
		x = explainRecord(r.Context(), in.Client, call, record)
	case !seen:
		return nil, invalid("found no request %.80s: `meridian calls` lists them", cmp.Or(name, "that failed"))
	case call.Message == "": // otherwise the gateway or authentication rejected it, so no policy was evaluated
		x.Caveat = "the request has no audit record"
	}
	sources := cause.Sources{Client: in.Client, Doctor: r.cluster}
	if s.gateway != nil {
		sources.Rules = s.gateway.Rules().List()
	}
	x.Explanation = cause.Of(r.Context(), sources, x.Request, record)
	return asJSON(x, nil)
}

func isAccessDenied(code string) bool {
	return code == kmsapi.AccessDeniedException || code == identity.AccessDenied
}

// findCall returns the request that name selects among those that the gateway has seen. An empty name selects the
// latest one that failed.
func (s *Server) findCall(name, region string) (call rules.Call, found bool) {
	if s.gateway == nil {
		return rules.Call{}, false
	}
	calls, _ := s.gateway.Calls().Calls(rules.Filter{})
	for _, c := range slices.Backward(s.gateway.UnlistedFailures().Merge(calls)) {
		hasNumber := c.Seq != 0 && name == strconv.FormatUint(c.Seq, 10)
		isDefault := name == "" && c.Failed()
		switch {
		case region != "" && c.Region != region:
		case hasNumber, isDefault, name != "" && name == c.RequestID:
			return c, true
		}
	}
	return rules.Call{}, false
}

// awaitRecord returns the audit record of a request, or nil if it has none.
func awaitRecord(ctx context.Context, in *inspection, call rules.Call) (*cloudtrail.Record, error) {
	const auditDelay = 2 * time.Second // nodes write their audit logs in the background
	deadline := call.Time.Add(time.Duration(call.LatencyMs)*time.Millisecond + auditDelay)
	for {
		mayBePending := call.Message == "" && time.Now().Before(deadline)
		record, err := findRecord(ctx, in, call.RequestID)
		if err != nil || record != nil || !mayBePending {
			return record, err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// findRecord is like findCall for the audit log, which has only request IDs. It returns nil if it finds no record.
func findRecord(ctx context.Context, in *inspection, id string) (*cloudtrail.Record, error) {
	records, err := in.SearchAudit(ctx, in.regions, client.Mentions(cmp.Or(id, `"errorCode"`)))
	for _, r := range records {
		e := &r.Event
		// The key's owner and another Region can have records with the same ID.
		isCopy := e.Identity.Type == "AWSAccount" || e.Identity.InvokedBy == "kms.amazonaws.com"
		isNamed := id != "" && e.RequestID == id && !isCopy
		failed := rules.Call{Error: e.ErrorCode}.Failed()
		isLatest := id == "" && failed && e.UserAgent != adminapi.OperatorAgent && e.Identity.Type != "AWSAccount"
		if isNamed || isLatest {
			return cloudtrail.Parse(r.Line)
		}
	}
	return nil, err
}

// explainRecord repeats the check that a request failed or, if its record names none, that of its first permission.
// A rejected key policy is validated again.
func explainRecord(ctx context.Context, c *client.Client, call rules.Call, r *cloudtrail.Record) ExplainedRequest {
	if call.Seq == 0 { // of an unlisted failure, the record also has the action
		call = rules.Call{
			AccessKey: call.AccessKey,
			Time:      time.UnixMilli(r.Meridian.TimeMillis).UTC(), Region: r.AWSRegion, Operation: r.EventName,
			Error: r.ErrorCode, Injected: rules.Effect(r.Meridian.Injected), RequestID: r.RequestID,
		}
	}
	call.Message = r.ErrorMessage
	x := ExplainedRequest{Request: call}

	op, isKMS := kmsapi.Lookup(r.EventName)
	denial, where := r.Meridian.Denial, r.AWSRegion
	switch {
	case denial != nil && denial.Check == kmsapi.CheckMissingKey:
		return x
	case denial != nil:
		where = cmp.Or(denial.Region, where)
	case !isKMS, call.Injected == rules.Error:
		return x
	case rules.RejectsPolicy(r.ErrorCode, r.ErrorMessage):
		x.ExplainResponse, x.Caveat = validateRecordedPolicy(ctx, c, r)
		return x
	case r.ErrorCode != "" && !isAccessDenied(r.ErrorCode):
		return x
	case op.Name == "RetireGrant":
		x.Caveat = "no policy was evaluated: only the principals that a grant names, and its issuer, may retire it"
		return x
	}

	response, err := c.Explain(ctx, where, servedQuery(r))
	isUnexplained := denial == nil && r.ErrorCode != "" && (err != nil || response.Allowed)
	switch {
	case isUnexplained:
		x.Caveat = "the record names no policy decision: the error has another cause, or an older release served it"
	case err != nil:
		x.Caveat = "the policies cannot be evaluated: " + err.Error()
	default:
		x.ExplainResponse = &response
		if r.Meridian.SessionPolicy {
			x.Caveat = "the caller had a session policy, which is not recorded and so was not evaluated"
		}
	}
	return x
}

// validateRecordedPolicy returns the problems of a request's key policy, or else the reason why it cannot.
func validateRecordedPolicy(
	ctx context.Context, c *client.Client, r *cloudtrail.Record,
) (problems *adminapi.ExplainResponse, caveat string) {
	text, _ := r.Parameters()["policy"].(string)
	if text == "" {
		return nil, "the audit record has no policy: pass it to `meridian explain --policy`"
	}
	response, err := c.Explain(ctx, r.AWSRegion, adminapi.Question{Policy: text})
	switch {
	case err != nil:
		return nil, "the policy cannot be validated: " + err.Error()
	case response.Allowed:
		return nil, "the policy is valid now: the identity file has changed since, or an older release rejected it"
	}
	return &response, ""
}

// servedQuery returns the query that explains a record, which must have a Denial or be of a KMS operation.
// The Region rebuilds the state of the query's Key, if it has one.
func servedQuery(r *cloudtrail.Record) adminapi.Question {
	requests := r.Requests(false)
	q := &region.ServedRequest{
		RecordedRequest: requests[0].RecordedRequest,
		Operation:       r.EventName,
		Parameters:      r.Parameters(),
		Resource:        "*",
		AtMillis:        r.Meridian.TimeMillis,
		Denial:          r.ErrorMessage,
		PrincipalTags:   r.Meridian.PrincipalTags,
		Failed:          r.Meridian.Denial,
	}
	query := adminapi.Question{Served: q, Seq: r.Meridian.Seq, AtMillis: q.AtMillis}
	d := q.Failed
	if d == nil {
		switch op, _ := kmsapi.Lookup(r.EventName); {
		case op.Name == "CreateKey", op.Name == "ListAliases": // which only IAM policies can allow
			q.Key = ""
		case op.Mutating() && r.ErrorCode == "" && query.Seq > 0: // that log record is the request's own write
			query.Seq--
		}
		return query
	}
	if d.Action == "kms:ReEncryptTo" {
		q.RecordedRequest = requests[len(requests)-1].RecordedRequest
	}
	q.Key, q.AtMillis = "", d.AtMillis
	if d.Check == kmsapi.CheckKey || d.Check == kmsapi.CheckPrimary || r.EventName == "PutKeyPolicy" {
		q.Key = d.Resource
	}
	if d.Region != "" { // the position is in another Region's log
		query.Seq = 0
	}
	return query
}
