package kmstest

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine/arn"
)

// exploreVariable holds the URL at which `meridian explore` receives the marks of set-up code.
const exploreVariable = "MERIDIAN_EXPLORE_URL"

// Setup runs f as set-up code: `meridian explore` injects no faults into the account's requests while
// it runs. The test's own faults still apply. The helpers of [User] are always set-up code.
func (k *KMS) Setup(f func()) {
	k.t.Helper()
	defer beginSetup(k.t, k.account)()
	f()
}

// beginSetup marks the requests of the client's account as set-up code, until end is called.
func (u User) beginSetup() (end func()) {
	provider := u.Options().Credentials
	if os.Getenv(exploreVariable) == "" || provider == nil {
		return func() {}
	}
	keys, err := provider.Retrieve(u.T.Context())
	OK(u.T, err)
	switch {
	case keys.AccessKeyID == view.DevAccessKey:
		return beginSetup(u.T, defaultAccount)
	case arn.ValidAccount(keys.AccessKeyID):
		return beginSetup(u.T, keys.AccessKeyID)
	}
	return beginSetup(u.T, "") // only the server knows the account of this access key
}

// beginSetup marks the requests of an account, or of all accounts if it is empty, as set-up code,
// until end is called. Marks nest.
func beginSetup(t testing.TB, account string) (end func()) {
	t.Helper()
	explore := os.Getenv(exploreVariable)
	if explore == "" {
		return func() {}
	}
	query := ""
	if account != "" {
		query = "?account=" + url.QueryEscape(account)
	}
	ctx := context.WithoutCancel(t.Context()) // cleanup functions may contain set-up code too
	OK(t, postMark(ctx, explore+"/setup/begin"+query))
	return func() { OK(t, postMark(ctx, explore+"/setup/end"+query)) }
}

func postMark(ctx context.Context, target string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, target, nil)
	if err != nil {
		return err
	}
	direct := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := direct.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusNoContent {
		detail, _ := io.ReadAll(resp.Body) // the body only adds detail to the error
		return fmt.Errorf("POST %s: %s: %s", target, resp.Status, detail)
	}
	return nil
}
