package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// errBehind indicates that the read barrier failed, so the node's state may be stale.
var errBehind = errors.New(
	"the node could not catch up with its Region's leader; --consistency eventual uses the node's own state",
)

// explain reports whether a principal is authorized for an action, and why, against the current
// state or a past one. Principals and identity policies are always the current ones, because they
// come from the identity file and not from the log.
func (a *adminAPI) explain(w http.ResponseWriter, r *http.Request) {
	var q adminapi.Question
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		writeError(w, http.StatusBadRequest, fmt.Errorf("decode the query of a `meridian explain` request: %w", err))
		return
	}
	reasons, err := a.reasons(r, q)
	var apiErr *kmsapi.Error
	switch {
	case errors.Is(err, errBehind):
		writeError(w, http.StatusServiceUnavailable, err)
	case errors.As(err, &apiErr):
		writeError(w, http.StatusBadRequest, errors.New(apiErr.Message))
	case err != nil:
		writeError(w, http.StatusBadRequest, err)
	default:
		writeJSON(w, reasons)
	}
}

// reasons explains why the request described by q would be allowed or denied. It uses the current
// state, after a read barrier unless q asks for eventual consistency. If q names a past log record or
// time, it rebuilds the key's state at that point from the event log.
func (a *adminAPI) reasons(r *http.Request, q adminapi.Question) (adminapi.ExplainResponse, error) {
	switch q.Consistency {
	case "", "default", "strong":
		if err := a.region.CatchUp(r.Context()); err != nil {
			return adminapi.ExplainResponse{}, fmt.Errorf("%w: %w", errBehind, err)
		}
	case "eventual":
	default:
		return adminapi.ExplainResponse{}, fmt.Errorf("consistency %.32q is neither strong nor eventual", q.Consistency)
	}

	view := a.store.View()
	defer view.Close()
	out := adminapi.ExplainResponse{Region: a.config.Region.Name, Seq: view.Meta().Seq}
	now := a.region.Now()
	var state rows.Reader = view
	if q.Served != nil {
		q.Key = q.Served.Key
	}
	needsNoState := q.Served != nil && q.Key == ""
	if (q.Seq > 0 || q.AtMillis > 0) && !needsNoState {
		name, err := arn.Parse(q.Key)
		if err != nil || name.Form.IsAlias() {
			return out, errors.New("explaining a past state requires a key ID or key ARN")
		}
		past, err := a.history.replayUntil(r.Context(), name.ID, adminapi.KeyQuery{Seq: q.Seq, AtMillis: q.AtMillis})
		if err != nil {
			return out, err
		}
		out.Seq, now = past.seq, past.at
		state = &past.rows
	}

	out.Time = timeOf(now)
	keys := keyengine.NewView(state, a.config.place())
	for i := range q.Recorded {
		out.Predictions = append(out.Predictions, a.region.Predict(keys, now, &q.Recorded[i]))
	}

	var err error
	if q.Served != nil {
		out.Explanation, err = a.region.ExplainServed(keys, q.Served)
		return out, err
	}

	if q.Inventory {
		out.Conditions = a.identities.Directory().Conditions()
		out.Attachments = a.identities.Directory().Attachments(a.config.place().Partition)
		for ref := range keys.Families() {
			s, at := &adminapi.KeyState{KeyID: ref.KeyID}, adminapi.KeyQuery{Account: ref.Account, Grants: true}
			err = errors.Join(err, fillKeyState(s, state, a.config.place(), at, keyengine.MaxGrantsPerKey))
			out.Keys = append(out.Keys, s)
		}
	}
	if q.Inventory || len(q.Recorded) > 0 {
		return out, err
	}

	out.Explanation, err = a.region.ExplainAccess(keys, now, region.AccessQuery{
		Principal: q.Principal, Action: q.Action, Key: q.Key, Context: q.Context, Tokens: q.Tokens, Policy: q.Policy,
	})
	return out, err
}
