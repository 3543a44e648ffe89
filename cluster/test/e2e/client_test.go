package e2e

import (
	"net/http"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// ok stops the test if an error is not nil.
var ok = kmstest.OK

// httpClient has a timeout because requests may go to a paused process.
var httpClient = &http.Client{Timeout: time.Minute, Transport: &http.Transport{MaxIdleConnsPerHost: 8, IdleConnTimeout: 5 * time.Second}}

// The access key listed in the identity file of TestUpgrade's cluster.
const (
	namedKey    = "AKIANAMEDEXAMPLE0001"
	namedSecret = "a-secret-for-tests"
)

// defaultClient returns a client for a Region with the SDK's default retry policy.
func (c *cluster) defaultClient(region string) kmstest.User {
	u := kmstest.At(c.t, httpClient, region, c.endpoint(region))
	if c.useNamedKey {
		u = u.As(namedKey, namedSecret)
	}
	return u
}

// client returns a client for a Region that does not retry.
func (c *cluster) client(region string) kmstest.User { return c.defaultClient(region).Trying(1) }

// retryingClient returns a client that retries long enough to outlast a leader election.
func (c *cluster) retryingClient(region string) kmstest.User {
	return c.defaultClient(region).Trying(testkit.ElectionAttempts)
}

func (c *cluster) clientAt(region, address string, attempts int) kmstest.User {
	return kmstest.At(c.t, httpClient, region, address).Trying(attempts)
}
