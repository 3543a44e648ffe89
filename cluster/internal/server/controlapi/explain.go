package controlapi

import (
	"cmp"
	"context"
	"encoding/json"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/internal/base/cloudtrail"
	"github.com/meridian-kms/meridian/cluster/internal/base/rules"
	"github.com/meridian-kms/meridian/keyengine/arn"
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
	const auditDelay = 2 * time.Second // nodes write their audit logs in the background
	in, err := s.newInspection(r, "region")
	if err != nil {
		return nil, err
	}
	name := in.query.Get("request")
	call := s.findCall(name, in.query.Get("region"))
	deadline := call.Time.Add(time.Duration(call.LatencyMs)*time.Millisecond + auditDelay)
	for {
		record, err := findRecord(r.Context(), in, cmp.Or(call.RequestID, name))
		switch {
		case err != nil:
			return nil, err
		case record != nil:
			return asJSON(explainRecord(r.Context(), in.Client, call, record), nil)
		case call.Seq == 0:
			return nil, invalid("found no request %.80s: `meridian calls` lists them", cmp.Or(name, "that was denied"))
		case call.Message != "": // the gateway or authentication rejected it, so no policy was evaluated
			return asJSON(ExplainedRequest{Request: call}, nil)
		case time.Now().After(deadline):
			return asJSON(ExplainedRequest{Request: call, Caveat: "the request has no audit record"}, nil)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// findCall returns the entry of the request log that name selects, or a zero entry.
func (s *Server) findCall(name, region string) (found rules.Call) {
	if s.door == nil { // no gateway is running
		return found
	}
	calls, _ := s.door.Calls().Calls(rules.Filter{Region: region})
	for _, c := range calls {
		isDenial := name == "" && c.Error == kmsapi.AccessDeniedException
		if isDenial || name == c.RequestID || name == strconv.FormatUint(c.Seq, 10) {
			found = c
		}
	}
	return found
}

// findRecord returns the audit record of a request or, if id is empty, of the latest denial. It may return nil.
func findRecord(ctx context.Context, in *inspection, id string) (*cloudtrail.Record, error) {
	var line string
	err := in.Audit(ctx, client.AuditQuery{Regions: in.regions}, func(r *audit.Record) error {
		e := &r.Event
		isDenial := id == "" && r.FailedWith(kmsapi.AccessDeniedException) && e.UserAgent != control.OperatorAgent
		// The key's owner and another Region can have records with the same ID.
		isCopy := e.Identity.Type == "AWSAccount" || e.Identity.InvokedBy == "kms.amazonaws.com"
		if isDenial || (id != "" && e.RequestID == id && !isCopy) {
			line = r.Line
		}
		return nil
	})
	if err != nil || line == "" {
		return nil, cmp.Or(err, ctx.Err())
	}
	return cloudtrail.Parse(line)
}

// deniedPermission finds the permission and, unless KMS conceals it, the resource in the message of a denial.
var deniedPermission = regexp.MustCompile(`is not authorized to perform: kms:(\w+) on (?:resource: (\S+))?`)

// explainRecord evaluates the permission that a request was denied or, if it succeeded, the first that it needed.
// The message of any other error gives its cause.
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
	requests, where := r.Requests(false), r.AWSRegion
	q := region.ServedRequest{
		RecordedRequest: requests[0].RecordedRequest, Operation: r.EventName, Parameters: r.Parameters(),
		Resource: "*", AtMillis: r.Meridian.TimeMillis, Denial: r.ErrorMessage, PrincipalTags: r.Meridian.PrincipalTags,
	}
	question := control.Question{Served: &q, Seq: r.Meridian.Seq, AtMillis: q.AtMillis}
	switch denial := deniedPermission.FindStringSubmatch(r.ErrorMessage); {
	case !isKMS, call.Injected == rules.Error:
		return x
	case op.Name == "RetireGrant" && !strings.Contains(r.ErrorMessage, "explicit deny"):
		x.Caveat = "no policy was evaluated: only the principals that a grant names, and its issuer, may retire it"
		return x
	case denial != nil && denial[2] != "" && !strings.Contains(denial[2], ":key/"):
		q.Permission, q.Resource, q.Key = denial[1], denial[2], ""
	case denial != nil && len(r.Resources) < len(requests):
		x.Caveat = "the request needs a key that did not exist in this Region, which KMS reports as a denial"
		return x
	case denial != nil:
		if denial[1] == "ReEncryptTo" {
			q.RecordedRequest = requests[len(requests)-1].RecordedRequest
		}
		q.Permission, q.Key = denial[1], cmp.Or(denial[2], q.Key)
	case r.ErrorCode != "":
		return x
	case op.Name == "CreateKey", op.Name == "ListAliases": // which only IAM policies can allow
		q.Key = ""
	case op.Mutating() && question.Seq > 0: // that log record is the request's own write
		question.Seq--
	}
	// KMS continues ReplicateKey and UpdatePrimaryRegion in the other Region, which may be the one that denied it.
	if replica, ok := q.Parameters["replicaRegion"].(string); ok && q.Key == "" {
		where, q.ViaService, q.Operation = replica, "kms", "CreateKey"
		q.Parameters["multiRegion"], q.Facts["kms:multiregionkeytype"] = true, "REPLICA"
	} else if key, err := arn.ParseKey(q.Key); err == nil && key.Region != where {
		where, q.ViaService, question.Seq = key.Region, "kms", 0
	}
	response, err := c.Explain(ctx, where, question)
	if err != nil {
		x.Caveat = "the policies cannot be evaluated: " + err.Error()
		return x
	}
	x.ExplainResponse = &response
	if r.Meridian.SessionPolicy {
		x.Caveat = "the caller had a session policy, which is not recorded and so was not evaluated"
	}
	return x
}
