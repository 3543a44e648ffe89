package chaos_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/clusterflags"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/stale"
)

// This file checks that clients never see a seed file half applied.

const (
	seedAccount = "333333333333" // no other client uses it
	seededKeyID = "mrk-5eed5eed5eed5eed5eed5eed5eed5eed"
	seededAlias = "alias/seeded"
	// seedTemplate takes several steps to apply. The alias in the replica's Region comes after a wait,
	// and disabling the primary comes last.
	seedTemplate = `keys:
  - keyId: %s
    accountId: "%s"
    region: %s
    aliases: [%s]
    disabled: true
    replicas: [{region: %s, aliases: [%[4]s]}]
`
)

// seededRegions returns the Regions of the seeded key. The second may have to start on demand.
func (m mode) seededRegions() (primary, replica string) {
	return m.regions[0], m.regions[len(m.regions)-1]
}

func (fx *fixture) writeSeedFile() string {
	primary, replica := fx.mode.seededRegions()
	path := filepath.Join(fx.t.TempDir(), "keys.yaml")
	text := fmt.Sprintf(seedTemplate, seededKeyID, seedAccount, primary, seededAlias, replica)
	kmstest.OK(fx.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// seedRunningCluster applies the seed file as `meridian up` does when the cluster already runs.
func (fx *fixture) seedRunningCluster() {
	keys, err := clusterflags.ReadSeeds(fx.writeSeedFile())
	kmstest.OK(fx.t, err)
	stop := fx.useSeededNames(fx.server.HTTP)
	defer stop()
	flags := clusterflags.Flags{Seeds: keys}
	if err := flags.Finish(fx.ctx, fx.server.Cluster.Cluster); err != nil {
		fx.violate(seeding, "%v", err)
	}
}

// useSeededNames runs clients that read the seeded key and try to take its alias, until stop is called.
// Each then finishes its current request.
func (fx *fixture) useSeededNames(c *http.Client) (stop func()) {
	if !fx.mode.seeded {
		return func() {}
	}
	primary, replica := fx.mode.seededRegions()
	mayBeMissing := fx.mode.up // the cluster runs before it is seeded
	read := func() {
		status, body := fx.callAsSeedAccount(c, primary, "DescribeKey", map[string]string{"KeyId": seededKeyID})
		isMissing := strings.Contains(body, kmsapi.NotFoundException)
		isUnfinished := status == http.StatusOK && !strings.Contains(body, `"KeyState":"Disabled"`)
		if isUnfinished || (isMissing && !mayBeMissing) {
			fx.violate(seeding, "a client saw the seed file half applied: %s", body)
		}
		if status == http.StatusOK {
			fx.stats.count("seeded keys read")
		}
	}
	takeAlias := func() {
		input := map[string]string{"AliasName": seededAlias, "TargetKeyId": seededKeyID}
		if status, _ := fx.callAsSeedAccount(c, replica, "CreateAlias", input); status == http.StatusOK {
			fx.violate(seeding, "a client created %s in %s before the seed file did", seededAlias, replica)
		}
	}
	running, cancel := context.WithCancel(fx.ctx)
	var clients sync.WaitGroup
	for _, request := range []func(){read, takeAlias} {
		clients.Go(func() {
			for pause := 100 * time.Microsecond; running.Err() == nil; pause += pause / 10 {
				request()
				wake.Sleep(running, pause)
			}
		})
	}
	return func() {
		cancel()
		clients.Wait()
	}
}

// callAsSeedAccount sends a request that is not part of the history. The status is 0 if the response is
// missing or stale.
func (fx *fixture) callAsSeedAccount(c *http.Client, region, operation string, input any) (status int, body string) {
	ctx, cancel := context.WithTimeout(fx.ctx, time.Second) // a rule may make the request hang
	defer cancel()
	text, err := json.Marshal(input)
	kmstest.OK(fx.t, err)
	url := fmt.Sprintf("http://%s:%d", operate.DefaultHost, operate.DefaultPort)
	r, err := client.NewSignedRequest(ctx, url, region, operation, text, endpoint.DevelopmentKey(seedAccount))
	kmstest.OK(fx.t, err)
	resp, err := c.Do(r)
	if err != nil {
		return 0, ""
	}
	defer resp.Body.Close()
	text, err = io.ReadAll(resp.Body)
	if err != nil || resp.Header.Get(stale.PositionHeader) != "" {
		return 0, ""
	}
	return resp.StatusCode, string(text)
}
