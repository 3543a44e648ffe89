package console

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/study/console/page"
	"github.com/meridian-kms/meridian/region/api/audit"
)

func (r inspectRequest) control(method, path string, in, out any) error {
	return r.console.control(r.Context(), r.cluster.Note, method, path, in, out)
}

// forwardTo returns a handler that passes requests on to a collection of the control API, or to its
// element "id".
func forwardTo(collection string) func(inspectRequest) (any, error) {
	return func(r inspectRequest) (any, error) {
		path := collection
		if id := r.PathValue("id"); id != "" {
			path += "/" + url.PathEscape(id)
		}
		body := json.RawMessage("{}")
		if r.Method == http.MethodPost {
			if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
				return nil, page.BadRequestError(fmt.Sprintf("invalid request body: %v", err))
			}
		}
		if r.Method != http.MethodGet {
			defer r.console.page.Expire()
		}
		var result json.RawMessage
		err := r.control(r.Method, path+"?"+r.URL.RawQuery, body, &result)
		return result, err
	}
}

// requestRow is a request with its arrival in Region time, which is the clock of the events.
type requestRow struct {
	rules.Call
	RegionTime time.Time `json:"regionTime"`
	Lag        string    `json:"lag,omitempty"`    // the lag profile at that time
	Caller     string    `json:"caller,omitempty"` // the principal's ARN, if known
}

// matches reports whether the row passes the filters of the list.
func (row *requestRow) matches(r inspectRequest) bool {
	param := func(name string) string { return strings.TrimSpace(r.query.Get(name)) }
	for _, same := range [][2]string{{param("id"), row.RequestID}, {param("region"), row.Region}} {
		if same[0] != "" && same[0] != same[1] {
			return false
		}
	}
	switch result := param("result"); {
	case result == "failed" && row.Status == http.StatusOK, result == "injected" && row.Injected == "":
		return false
	}
	return containsFold(row.KeyID+" "+row.ImpliedKey+" "+row.TargetKey, r.keyFilter()) &&
		containsFold(row.Operation, param("operation")) &&
		containsFold(row.Error, param("error")) &&
		containsFold(row.Account+" "+row.AccessKey+" "+row.Caller, param("caller")) &&
		containsFold(row.RequestID, param("request"))
}

// listRequests lists the KMS requests that the gateway received, newest first.
func listRequests(r inspectRequest) (any, error) {
	var log controlapi.Calls
	if err := r.control(http.MethodGet, "/calls", nil, &log); err != nil {
		return nil, err
	}
	callers := r.console.callers.resolve(r.Context(), r.cluster, log.Calls)
	faults, err := r.console.faults.Read()
	if err != nil {
		return nil, err
	}
	clock := r.cluster.RegionClock(faults)
	list := newListPage[requestRow](r.page)
	for _, call := range slices.Backward(log.Calls) {
		row := requestRow{Call: call, Caller: callers[credentialOf(&call)]}
		if row.matches(r) {
			list.add(row)
		}
	}
	for i, row := range list.Rows {
		list.Rows[i].RegionTime = clock.At(row.Time)
		list.Rows[i].Lag = lagAt(faults, row.Time)
	}
	return list, nil
}

// getAudit returns the audit record of the request "id", or null. The Region matters because a
// replica's Region logs its CreateKey under the ID of the ReplicateKey request.
func getAudit(r inspectRequest) (any, error) {
	id, query := r.query.Get("id"), client.AuditQuery{Regions: strings.Fields(r.query.Get("region"))}
	var record json.RawMessage
	found := errors.New("found")
	err := r.cluster.Audit(r.Context(), query, func(a *audit.Record) error {
		if a.Event.RequestID != id {
			return nil
		}
		record = json.RawMessage(a.Line)
		return found
	})
	if errors.Is(err, found) {
		err = nil
	}
	return record, err
}
