// Package cloudtrail turns a CloudTrail record, from AWS or from Meridian's audit log, back into the request
// that a Region authorized. `meridian explain` and `meridian loss --ready-in` both evaluate the result.
package cloudtrail

import (
	"encoding/json"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Record holds the fields of a CloudTrail record that describe a request.
type Record struct {
	EventVersion, EventSource, EventName, EventTime, EventType string
	AWSRegion, SourceIPAddress, UserAgent, VPCEndpointID       string
	EventCategory, RequestID, ErrorCode, ErrorMessage          string

	UserIdentity struct {
		Type, PrincipalID, ARN, AccountID, InvokedBy string
		SessionContext                               struct {
			SessionIssuer  struct{ ARN string }
			Attributes     struct{ CreationDate, MFAAuthenticated string }
			SourceIdentity string
		}
	}
	RequestParameters   map[string]any
	Resources           []struct{ ARN string }
	AdditionalEventData map[string]any
	Meridian            struct {
		SessionPolicy, SessionTags bool              // whether the session had them
		PrincipalTags              map[string]string // of such a session, with those of its role
		RequestParameters          map[string]any    // of a denied request, for which CloudTrail has none
		Recipient                  bool              // the request had an attestation document
		Injected                   string            // the effect of a fault rule
		Denial                     *kmsapi.Denial    // the authorization check that failed
		TimeMillis                 int64
		Seq                        uint64 // of the last log record that the node had applied
	}
}

// Parse decodes one record, such as a line of the audit log.
func Parse(line string) (*Record, error) {
	r := new(Record)
	return r, json.Unmarshal([]byte(line), r)
}

// Parameters returns the request's parameters, or nil if the record lacks them.
func (r *Record) Parameters() map[string]any {
	if r.RequestParameters != nil {
		return r.RequestParameters
	}
	return r.Meridian.RequestParameters
}

// OwnersCopy reports whether this is the key owner's record of a cross-account request, which lacks the caller's ARN.
func (r *Record) OwnersCopy() bool { return r.UserIdentity.Type == "AWSAccount" }
