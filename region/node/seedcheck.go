package node

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// checkSeeds serves a [adminapi.SeedCheck].
func (a *adminAPI) checkSeeds(w http.ResponseWriter, r *http.Request) {
	var q adminapi.SeedCheck
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		writeError(w, http.StatusBadRequest, fmt.Errorf("decode the keys of a seed file: %w", err))
		return
	}
	if err := a.region.CatchUp(r.Context()); err != nil {
		writeError(w, http.StatusServiceUnavailable, fmt.Errorf("no majority confirms the leader: %w", err))
		return
	}

	state := a.store.View()
	defer state.Close()
	view := keyengine.NewView(state, a.config.place())
	complete := make([]bool, len(q.Keys))
	for i, names := range q.Keys {
		complete[i] = isSeeded(view, names, q.Unfinished)
	}
	writeJSON(w, complete)
}

func isSeeded(view *keyengine.View, names adminapi.SeedNames, unfinished string) bool {
	info, _ := view.Inspect(keyengine.Ref{Account: names.Account, KeyID: names.KeyID})
	if info.Key == nil || strings.Contains(info.Key.Policy, unfinished) {
		return false
	}
	if info.Local.State == family.Creating || info.Local.Suspended || info.Local.Orphan {
		return false
	}
	isMissing := func(alias string) bool { return !slices.Contains(info.Aliases, alias) }
	return !slices.ContainsFunc(names.Aliases, isMissing)
}
