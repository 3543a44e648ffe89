package explore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/stale"
)

// explorePath is the path of MERIDIAN_EXPLORE_URL. The test libraries mark set-up code with
// POST /setup/begin and POST /setup/end below it, optionally with the query parameter account.
const explorePath = "/_meridian/explore"

// anyAccount stands for all accounts in the maps of a setup.
const anyAccount = ""

// setup tracks set-up code: the seed file, --setup, and the blocks that the command marks. Its
// requests get no faults, its changes are never hidden, and the keys that it creates are the
// existing keys, which stand for those that a production account already has.
type setup struct {
	begun       bool                     // the command has started
	open        map[string]int           // depth of the marked blocks, by account
	visible     map[accountRegion]uint64 // the last log record that a stale read must reflect
	existing    inventory                // the existing keys, as set-up code has left them
	labels      map[ref]string           // names of the existing keys that are the same in each run
	labelCounts map[string]int           // number of labeled keys, by all that they have in common
}

type accountRegion struct{ account, region string }

func newSetup() setup {
	return setup{
		open:        map[string]int{},
		visible:     map[accountRegion]uint64{},
		labels:      map[ref]string{},
		labelCounts: map[string]int{},
	}
}

// covers reports whether a request of account comes from set-up code.
func (s *setup) covers(account string) bool {
	return !s.begun || s.open[account] > 0 || s.open[anyAccount] > 0
}

// mayCover is like covers for a request whose account may be unknown.
func (s *setup) mayCover(account string) bool {
	inBlock := slices.ContainsFunc(slices.Collect(maps.Values(s.open)), func(depth int) bool { return depth > 0 })
	return s.covers(account) || (account == "" && inBlock)
}

// labelCreatedKey labels the key in a CreateKey response. Generated IDs differ between runs, so keys
// that look alike are numbered in order of creation.
func (s *setup) labelCreatedKey(region string, response []byte) {
	var out struct {
		KeyMetadata struct{ KeyID, AWSAccountID, KeySpec, Description string }
	}
	_ = json.Unmarshal(response, &out) // the server's own response
	m := out.KeyMetadata
	class := fmt.Sprintf("%s %s %s %s", m.AWSAccountID, region, m.KeySpec, scrub(m.Description))
	s.labelCounts[class]++
	label := "existing key"
	if n := s.labelCounts[class]; n > 1 {
		label = fmt.Sprintf("existing key %d", n)
	}
	s.labels[ref{m.AWSAccountID, m.KeyID}] = label
}

// hideable returns the alternatives that a stale read may serve to account.
func (s *setup) hideable(alternatives []stale.Alternative, account, region string) []stale.Alternative {
	visible := max(s.visible[accountRegion{account, region}], s.visible[accountRegion{anyAccount, region}])
	isTooOld := func(a stale.Alternative) bool { return a.BeforeSeq <= visible }
	return slices.DeleteFunc(slices.Clone(alternatives), isTooOld)
}

// endInitialSetup makes all keys existing keys, and puts all changes out of the reach of stale reads.
func (s *server) endInitialSetup(ctx context.Context) (err error) {
	s.setup.begun = true
	clear(s.setup.open)
	if len(s.options.Seeds.Keys) > 0 { // a primary may not know yet that its seeded replica is ready
		s.awaitReplication(ctx)
	}
	for _, region := range s.runningRegions() {
		// An operator's DescribeKey clears the undo log for stale reads, as it does after seeding.
		in := &kmsapi.DescribeKeyRequest{KeyId: new("alias/meridian-explore")}
		err := s.sendAsRoot(ctx, region, "000000000000", "DescribeKey", in, nil)
		if _, rejected := errors.AsType[*adminapi.APIError](err); err != nil && !rejected {
			return err
		}
	}
	s.setup.existing, err = s.readInventory(ctx, anyAccount)
	for _, k := range s.options.Seeds.Keys {
		s.setup.labels[ref{k.Account, k.ID}] = "key " + k.ID
	}
	for _, m := range s.setup.existing {
		if s.setup.labels[m.key()] == "" {
			s.setup.labels[m.key()] = "existing key"
		}
	}
	return err
}

// endMarkedSetup notes what a marked block of set-up code has changed in account.
func (s *server) endMarkedSetup(ctx context.Context, account string) error {
	keys, err := s.readInventory(ctx, account)
	if err != nil {
		return err
	}
	for _, m := range keys {
		if s.setup.labels[m.key()] != "" {
			s.setup.existing = s.setup.existing.with(m)
		}
	}
	return s.makeVisible(ctx, account)
}

// makeVisible puts all changes so far out of the reach of the stale reads of account.
func (s *server) makeVisible(ctx context.Context, account string) error {
	for _, region := range s.runningRegions() {
		node, err := s.leader(ctx, region)
		if err != nil {
			return err
		}
		status, err := node.Status(ctx)
		if err != nil {
			return err
		}
		s.setup.visible[accountRegion{account, region}] = status.Seq
	}
	return nil
}

// addRoutes adds the routes that mark set-up code, and observes two routes of the control API.
func (s *server) addRoutes(mux *http.ServeMux) {
	mux.HandleFunc("POST "+explorePath+"/setup/begin", s.markSetup(+1))
	mux.HandleFunc("POST "+explorePath+"/setup/end", s.markSetup(-1))

	api, _ := mux.Handler(&http.Request{Method: http.MethodPost, URL: &url.URL{Path: controlapi.Prefix + "/"}})
	onSuccess := func(path string, action func(context.Context)) {
		mux.HandleFunc("POST "+controlapi.Prefix+path, func(w http.ResponseWriter, r *http.Request) {
			api.ServeHTTP(successWriter{w, func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				action(r.Context())
			}}, r)
		})
	}
	onSuccess("/converge", func(ctx context.Context) {
		if err := s.makeVisible(ctx, anyAccount); err != nil {
			s.options.Log.Error("cannot end stale reads after convergence", "err", err)
		}
	})
	onSuccess("/reset", func(context.Context) { clear(s.setup.visible) }) // the logs start again
}

// markSetup returns the handler that changes an account's depth of marked blocks by step.
func (s *server) markSetup(step int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		account := r.URL.Query().Get("account")
		if account != anyAccount && !arn.ValidAccount(account) {
			http.Error(w, "account must be 12 digits", http.StatusBadRequest)
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		depth := s.setup.open[account] + step
		if depth < 0 {
			http.Error(w, "no set-up code has begun for this account", http.StatusConflict)
			return
		}
		s.setup.open[account] = depth
		if depth == 0 {
			if err := s.endMarkedSetup(r.Context(), account); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
		}
		w.WriteHeader(http.StatusNoContent)
	}
}

// A successWriter calls a function just before it sends a successful status.
type successWriter struct {
	http.ResponseWriter
	before func()
}

// WriteHeader implements [http.ResponseWriter].
func (w successWriter) WriteHeader(status int) {
	if status < http.StatusMultipleChoices {
		w.before()
	}
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap lets [http.ResponseController] reach the underlying writer.
func (w successWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
