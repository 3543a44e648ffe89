package console

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/console/page"
	"github.com/meridian-kms/meridian/cluster/internal/controlapi"
	"github.com/meridian-kms/meridian/cluster/internal/rules"
	"github.com/meridian-kms/meridian/region/audit"
)

// callControlAPI sends a request to the front door's control API with the caller's own access code,
// so the console grants nothing that the API would reject.
func (r inspectRequest) callControlAPI(method, path string, body io.Reader, out any) error {
	file := r.cluster.File
	req, err := http.NewRequestWithContext(r.Context(), method, "http://"+file.Addr(file.Port)+controlapi.Prefix+path, body)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Authorization", "Bearer "+r.Header.Get(Header))
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode < http.StatusMultipleChoices {
		return json.NewDecoder(resp.Body).Decode(out)
	}
	var failure struct{ Error string }
	if json.NewDecoder(resp.Body).Decode(&failure) != nil || failure.Error == "" {
		return fmt.Errorf("the control API responded with %s", resp.Status)
	}
	return page.BadRequestError(failure.Error)
}

// forwardRules lists, adds or removes fault rules.
func forwardRules(r inspectRequest) (any, error) {
	path := "/rules"
	if id := r.PathValue("id"); id != "" {
		path += "/" + url.PathEscape(id)
	}
	var body io.Reader
	if r.Method == http.MethodPost {
		body = r.Body
	}
	var result json.RawMessage
	err := r.callControlAPI(r.Method, path, body, &result)
	return result, err
}

// listRequests lists the KMS requests that the front door received, newest first.
func listRequests(r inspectRequest) (any, error) {
	filter := url.Values{"operation": {strings.TrimSpace(r.query.Get("operation"))}, "region": {r.query.Get("region")}}
	var log controlapi.Calls
	if err := r.callControlAPI(http.MethodGet, "/calls?"+filter.Encode(), nil, &log); err != nil {
		return nil, err
	}
	id, key, result := r.query.Get("id"), r.keyFilter(), r.query.Get("result")
	list := newListPage[rules.Call](r.page)
	for _, call := range slices.Backward(log.Calls) {
		switch {
		case id != "" && call.RequestID != id, !strings.Contains(call.KeyID, key):
		case result == "failed" && call.Status == http.StatusOK, result == "injected" && call.Injected == "":
		default:
			list.add(call)
		}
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
