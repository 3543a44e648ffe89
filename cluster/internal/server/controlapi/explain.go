package controlapi

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"time"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/internal/base/cloudtrail"
	"github.com/meridian-kms/meridian/cluster/internal/base/rules"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/audit"
	"github.com/meridian-kms/meridian/region/control"
)

// ExplainedRequest is a request that the server has seen, with the reasons for its outcome.
type ExplainedRequest struct {
	Request                  rules.Call `json:"request"` // Seq and Status are 0 if only the audit log has it
	*control.ExplainResponse            // nil if no policy was evaluated
	Caveat                   string     `json:"caveat,omitempty"` // what was not evaluated, and why
}

// explainRequest explains the request with a given number or request ID, or else the latest denied one.
func (s *Server) explainRequest(r request, _ none) (json.RawMessage, error) {
	in, err := s.newInspection(r, "region")
	if err != nil {
		return nil, err
	}
	name := in.query.Get("request")
	calls := s.candidates(name, in.query.Get("region"))
	records, err := awaitRecords(r.Context(), in, name, calls)
	if err != nil {
		return nil, err
	}
	for _, call := range slices.Backward(calls) {
		record := records[call.RequestID]
		failedCheck := record != nil && record.Meridian.Denial != nil
		switch {
		case name == "" && !isAccessDenied(call.Error) && !failedCheck: // the policy was malformed in another way
		case record != nil:
			return asJSON(explainRecord(r.Context(), in.Client, call, record), nil)
		case call.Message != "": // the gateway or authentication rejected it, so no policy was evaluated
			return asJSON(ExplainedRequest{Request: call}, nil)
		default:
			return asJSON(ExplainedRequest{Request: call, Caveat: "the request has no audit record"}, nil)
		}
	}
	if record := records[name]; record != nil {
		return asJSON(explainRecord(r.Context(), in.Client, rules.Call{}, record), nil)
	}
	return nil, invalid("found no request %.80s: `meridian calls` lists them", cmp.Or(name, "that was denied"))
}

func isAccessDenied(code string) bool {
	return code == kmsapi.AccessDeniedException || code == identity.AccessDenied
}

// candidates returns the request that name selects among those that the gateway has seen. For an empty name, it returns
// the latest denied request and all later ones that may have failed the lockout check, which only their records tell.
func (s *Server) candidates(name, region string) (found []rules.Call) {
	if s.door == nil { // no gateway is running
		return nil
	}
	calls, _ := s.door.Calls().Calls(rules.Filter{})
	for _, c := range s.door.STSDenials().Merge(calls) {
		hasNumber := c.Seq != 0 && name == strconv.FormatUint(c.Seq, 10)
		switch {
		case region != "" && c.Region != region:
		case hasNumber, name == c.RequestID, name == "" && isAccessDenied(c.Error):
			found = []rules.Call{c}
		case name == "" && c.Error == kmsapi.MalformedPolicyDocumentException:
			found = append(found, c)
		}
	}
	return found
}

// recordsByID maps request IDs to audit records. The empty ID stands for the latest denial.
type recordsByID map[string]*cloudtrail.Record

// awaitRecords returns the audit records of calls and of the request id, as far as they exist.
func awaitRecords(ctx context.Context, in *inspection, id string, calls []rules.Call) (recordsByID, error) {
	const auditDelay = 2 * time.Second // nodes write their audit logs in the background
	wanted := map[string]bool{id: true}
	for _, c := range calls {
		wanted[c.RequestID] = true
	}
	for {
		start := time.Now()
		records, err := findRecords(ctx, in, wanted)
		isPending := func(c rules.Call) bool {
			deadline := c.Time.Add(time.Duration(c.LatencyMs)*time.Millisecond + auditDelay)
			return records[c.RequestID] == nil && c.Message == "" && start.Before(deadline)
		}
		if err != nil || !slices.ContainsFunc(calls, isPending) {
			return records, err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// findRecords reads the audit log once.
func findRecords(ctx context.Context, in *inspection, wanted map[string]bool) (recordsByID, error) {
	records := recordsByID{}
	err := in.Audit(ctx, client.AuditQuery{Regions: in.regions}, func(r *audit.Record) error {
		e := &r.Event
		// The key's owner and another Region can have records with the same ID.
		isCopy := e.Identity.Type == "AWSAccount" || e.Identity.InvokedBy == "kms.amazonaws.com"
		isNamed := e.RequestID != "" && wanted[e.RequestID] && !isCopy
		mayBeLatest := wanted[""] && e.ErrorCode != "" && e.UserAgent != control.OperatorAgent
		if !isNamed && !mayBeLatest {
			return nil
		}
		record, err := cloudtrail.Parse(r.Line)
		if err != nil {
			return err
		}
		if isNamed {
			records[e.RequestID] = record
		}
		if mayBeLatest && (isAccessDenied(e.ErrorCode) || record.Meridian.Denial != nil) {
			records[""] = record
		}
		return nil
	})
	return records, cmp.Or(err, ctx.Err())
}

// explainRecord repeats the check that a request failed or, if its record names none, that of its first permission.
// The message of an error other than a denial gives its cause.
func explainRecord(ctx context.Context, c *client.Client, call rules.Call, r *cloudtrail.Record) ExplainedRequest {
	if call.Seq == 0 {
		call = rules.Call{
			Time: time.UnixMilli(r.Meridian.TimeMillis).UTC(), Region: r.AWSRegion, Operation: r.EventName,
			Error: r.ErrorCode, Injected: rules.Effect(r.Meridian.Injected), RequestID: r.RequestID,
		}
	}
	call.Message = r.ErrorMessage
	x := ExplainedRequest{Request: call}
	op, isKMS := kmsapi.Lookup(r.EventName)
	denial, where := r.Meridian.Denial, r.AWSRegion
	switch {
	case denial != nil && denial.Check == kmsapi.CheckMissingKey:
		x.Caveat = "the request needs a key that did not exist in this Region, which KMS reports as a denial"
		return x
	case denial != nil:
		where = cmp.Or(denial.Region, where)
	case !isKMS, call.Injected == rules.Error, r.ErrorCode != "" && !isAccessDenied(r.ErrorCode):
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

// servedQuery returns the query that explains a record, which must have a Denial or be of a KMS operation.
// The Region rebuilds the state of the query's Key, if it has one.
func servedQuery(r *cloudtrail.Record) control.Question {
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
	query := control.Question{Served: q, Seq: r.Meridian.Seq, AtMillis: q.AtMillis}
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
