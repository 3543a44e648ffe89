package node

import (
	"net/http"

	"github.com/meridian-kms/meridian/keyengine"
)

func (a *adminAPI) haltedKeys() []keyengine.HaltedKey {
	state := a.store.View()
	defer state.Close()
	view := keyengine.NewView(state, a.config.place())

	keys := view.HaltedKeys()
	if view.Life() < a.config.Region.Life { // a recovered node serves requests just before its new life starts
		for i := range keys {
			keys[i].Recovered = true
		}
	}
	return keys
}

func (a *adminAPI) getHaltedKeys(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, a.haltedKeys())
}
