package node

import (
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// fenceLost declares another Region permanently lost, so that multi-Region keys stop waiting for
// their replicas in that Region.
func (a *adminAPI) fenceLost(w http.ResponseWriter, r *http.Request) {
	var req adminapi.Fence
	if err := json.NewDecoder(r.Body).Decode(&req); err != nil {
		writeError(w, http.StatusBadRequest, fmt.Errorf("decode the request to declare a Region lost (fence): %w", err))
		return
	}
	result, err := a.region.FenceLost(r.Context(), req.Lost, req.AcceptDataLoss)
	resp := adminapi.Fenced{Fencing: result}
	resp.Err, err = splitAPIError(err)
	if err != nil {
		a.writeOperatorError(w, err)
		return
	}
	writeJSON(w, resp)
}

// getRecoveryWait reports the Regions whose response, or fence, this Region's recovery waits for.
func (a *adminAPI) getRecoveryWait(w http.ResponseWriter, _ *http.Request) {
	state := a.store.View()
	defer state.Close()
	writeJSON(w, keyengine.NewView(state, a.config.place()).RecoveryWait())
}

// forcePromote makes this Region's replica of a key the primary, without the old primary's
// agreement.
func (a *adminAPI) forcePromote(w http.ResponseWriter, r *http.Request) {
	var req adminapi.Promote
	if err := json.NewDecoder(r.Body).Decode(&req); err != nil {
		writeError(w, http.StatusBadRequest, fmt.Errorf("decode the request to promote a replica key: %w", err))
		return
	}
	result, err := a.region.ForcePromote(r.Context(), keyengine.Ref{Account: req.Account, KeyID: req.Key})
	resp := adminapi.Promoted{KeyOverride: result}
	resp.Err, err = splitAPIError(err)
	if err != nil {
		a.writeOperatorError(w, err)
		return
	}
	writeJSON(w, resp)
}
