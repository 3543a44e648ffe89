package console

import (
	"context"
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
	Lag        string    `json:"lag,omitempty"` // the lag profile at that time
	// FailAgain describes the rule that fails the request again. It is empty if there is none.
	FailAgain string `json:"failAgain,omitempty"`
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
	keys := strings.Join([]string{row.KeyID, row.ImpliedKey, row.SourceKey, row.TargetKey}, " ")
	return containsFold(keys, r.keyFilter()) &&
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
		row := requestRow{Call: call}
		row.Caller = callers[credentialOf(&call)]
		if row.matches(r) {
			list.add(row)
		}
	}
	for i, row := range list.Rows {
		list.Rows[i].RegionTime = clock.At(row.Time)
		list.Rows[i].Lag = lagAt(faults, row.Time)
		if rule, ok := row.Call.FailAgain(row.Caller); ok {
			list.Rows[i].FailAgain = rule.String()
		}
	}
	return list, nil
}

// failAgain adds the rule that fails a request again. The body is the request's row in the list.
func failAgain(r inspectRequest) (any, error) {
	var row requestRow
	if err := json.NewDecoder(r.Body).Decode(&row); err != nil {
		return nil, page.BadRequestError(fmt.Sprintf("invalid request body: %v", err))
	}
	rule, ok := row.Call.FailAgain(row.Caller)
	if !ok {
		return nil, page.BadRequestError("no rule can tell this request from those of other keys or callers")
	}
	rule.Quote(errorMessage(r, &row.Call))

	defer r.console.page.Expire()
	var added json.RawMessage
	err := r.control(http.MethodPost, "/rules", rule, &added)
	return added, err
}

// errorMessage returns the message of a request's error, or "" if it has none or no node has a record of it.
func errorMessage(r inspectRequest, call *rules.Call) (message string) {
	if call.Error == "" || call.Message != "" {
		return call.Message
	}
	ctx, cancel := context.WithTimeout(r.Context(), auditDelay)
	defer cancel()
	query := client.AuditQuery{Regions: []string{call.Region}, Request: call.RequestID, Follow: true}
	_ = r.cluster.Audit(ctx, query, func(rec *audit.Record) error { // ends with ctx
		if rec.Event.ErrorText != "" {
			message = rec.Event.ErrorText
			cancel()
		}
		return ctx.Err()
	})
	return message
}

// getAudit returns the audit record of the request "id", or null. The Region matters because a
// replica's Region logs its CreateKey under the ID of the ReplicateKey request.
func getAudit(r inspectRequest) (any, error) {
	query := client.AuditQuery{Regions: strings.Fields(r.query.Get("region")), Request: r.query.Get("id")}
	var record json.RawMessage
	if query.Request == "" {
		return record, nil
	}
	found := errors.New("found")
	err := r.cluster.Audit(r.Context(), query, func(rec *audit.Record) error {
		record = json.RawMessage(rec.Line)
		return found
	})
	if errors.Is(err, found) {
		err = nil
	}
	return record, err
}
