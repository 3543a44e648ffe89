package gateway

import (
	"encoding/json"
	"encoding/xml"
	"net/http"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/region/api/awsjson"
)

// STSDenials returns the latest denied STS requests.
func (d *Door) STSDenials() *rules.STSDenials { return &d.stsDenials }

// logSTSDenial notes a request if resp is STS's AccessDenied or rejects a session policy. It can be in XML or JSON.
func (d *Door) logSTSDenial(x *exchange, resp response) {
	if resp.Status != http.StatusForbidden && resp.Status != http.StatusBadRequest {
		return
	}
	var body struct {
		Error struct{ Code, Message string }
	}
	if err := xml.Unmarshal(resp.Body, &body); err != nil {
		_ = json.Unmarshal(resp.Body, &body) // any other body leaves the code empty
	}
	policyRejected := rules.RejectsPolicy(body.Error.Code, body.Error.Message)
	if body.Error.Code != identity.AccessDenied && !policyRejected {
		return
	}
	call := rules.Call{
		Time:      x.start,
		Region:    x.pool.region,
		Operation: rules.STS,
		Status:    resp.Status,
		Error:     body.Error.Code,
		RequestID: strings.Clone(resp.Header.Get(awsjson.RequestIDHeader)),

		PolicyRejected: policyRejected,
	}
	d.stsDenials.Append(call, d.calls.Last())
}
