package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/tfguard"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/shellquote"
)

const (
	motoResetPath = "/moto-api/reset"
	motoDataPath  = "/moto-api/data.json"
)

// upstreamEmulator is at --forward-to, and outlasts the temporary server of a program's run under explore or chaos.
// Each run must find it empty, but only what earlier runs have put there may be deleted.
type upstreamEmulator struct {
	moto string // URL; empty unless the emulator is moto
}

// claimUpstream rejects an emulator that has data. The caller must call release.
func (p *programServerFlags) claimUpstream(ctx context.Context, a *app) (*upstreamEmulator, error) {
	s := new(upstreamEmulator)
	if p.forwardTo != "" {
		origin := strings.TrimRight(p.forwardTo, "/")
		isMoto, err := checkMotoIsEmpty(ctx, origin)
		if err != nil {
			return nil, err
		}
		if isMoto {
			s.moto = origin
		} else {
			a.note("warning: the emulator at --forward-to is not moto, so its data outlasts each run; " +
				"reset it with --setup")
		}
	}
	return s, nil
}

// release is like reset after the last run, even an interrupted one. It only prints an error, which must not cost a
// finished run its result.
func (e *upstreamEmulator) release(ctx context.Context, a *app) {
	if err := e.reset(context.WithoutCancel(ctx)); err != nil {
		a.note("warning: %s", message(err))
	}
}

func asUsageIfStateInUse(err error) error {
	if errors.Is(err, tfguard.ErrUsersState) {
		return fmt.Errorf("%w: %w", operate.ErrUsage, err)
	}
	return err
}

// reset removes what the previous run has left.
func (e *upstreamEmulator) reset(ctx context.Context) error {
	if e.moto == "" {
		return nil
	}
	resp, err := requestMoto(ctx, http.MethodPost, e.moto+motoResetPath)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%w: cannot reset the emulator at --forward-to: %s", operate.ErrUnknown, resp.Status)
	}
	return nil
}

// motoBuiltIns are the types of the objects that moto creates for itself, as soon as any request loads their service.
var motoBuiltIns = []string{"AccountSummary", "AWSManagedPolicy", "FakeGrantee"}

// checkMotoIsEmpty returns an error if the server at origin is moto, and has data.
func checkMotoIsEmpty(ctx context.Context, origin string) (isMoto bool, err error) {
	resp, err := requestMoto(ctx, http.MethodGet, origin+motoDataPath)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()

	var objects map[string]map[string][]json.RawMessage // by service and type
	found := "data that it cannot list"                 // moto fails on some objects
	if resp.StatusCode != http.StatusInternalServerError {
		if resp.StatusCode != http.StatusOK || json.NewDecoder(resp.Body).Decode(&objects) != nil {
			return false, nil
		}
		maps.DeleteFunc(objects, func(_ string, byType map[string][]json.RawMessage) bool {
			for _, builtIn := range motoBuiltIns {
				delete(byType, builtIn)
			}
			return len(slices.Concat(slices.Collect(maps.Values(byType))...)) == 0
		})
		if len(objects) == 0 {
			return true, nil
		}
		found = "data of " + strings.Join(slices.Sorted(maps.Keys(objects)), ", ")
	}
	return true, fmt.Errorf("%w: the emulator at --forward-to has %s, and each run would delete it: "+
		"start another one, or empty this one with `curl -X POST %s`",
		operate.ErrUsage, found, shellquote.Join(origin+motoResetPath))
}

func requestMoto(ctx context.Context, method, url string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, nil)
	if err != nil {
		return nil, err
	}
	resp, err := directClient().Do(req)
	if err != nil {
		return nil, fmt.Errorf("%w: cannot reset the emulator at --forward-to; check that it is running: %w",
			operate.ErrUnknown, err)
	}
	return resp, nil
}
