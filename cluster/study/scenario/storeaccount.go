package scenario

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// builtInStorePrefix starts the name of every custom key store that a built-in scenario creates.
const builtInStorePrefix = "vault-"

// accountBackend is a backend with another default account.
type accountBackend struct {
	world.Backend
	account string
}

func (b accountBackend) Call(ctx context.Context, c world.Call) (world.Response, error) {
	c.Account = cmp.Or(c.Account, b.account)
	return b.Backend.Call(ctx, c)
}

// chooseStoreAccount moves a built-in scenario to a new account if an earlier run has left a key store in the
// default one. A store cannot be deleted until seven days after its keys' deletion was scheduled, so repeated
// runs would otherwise use up the user's quota of stores.
func (r *runner) chooseStoreAccount(ctx context.Context) error {
	if !slices.Contains(r.scenario.Needs(), world.Proxies) || !isBuiltIn(r.scenario) {
		return nil
	}
	response, err := probe(ctx, r.backend, r.scenario.Regions[0], "", "DescribeCustomKeyStores", "", map[string]any{})
	if err != nil || response.Code != "" { // the scenario's own steps report an unavailable Region
		return err
	}
	var list struct {
		CustomKeyStores []struct{ CustomKeyStoreName string }
	}
	if err := json.Unmarshal(response.Output, &list); err != nil {
		return fmt.Errorf("decode the DescribeCustomKeyStores response: %w", err)
	}

	for _, store := range list.CustomKeyStores {
		if strings.HasPrefix(store.CustomKeyStoreName, builtInStorePrefix) {
			account := fmt.Sprintf("99%010d", uuid.New().ID())
			r.backend = accountBackend{r.backend, account}
			fmt.Fprintf(r.out, "using account %s, because the default account already has a key store\n", account)
			break
		}
	}
	return nil
}
