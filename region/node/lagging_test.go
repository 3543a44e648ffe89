package node_test

import (
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// laggingNode is a node that tests cut off from Raft replication with a one-way partition. It can
// still reach the other nodes, and never starts an election.
const laggingNode = "us-east-1/3"

// withLaggingNode starts a three-node Region that includes laggingNode, and creates a key.
func withLaggingNode(t *testing.T) (*nodetest.Cluster, *string) {
	t.Helper()
	c := withCallers(t, func(config *node.Config) {
		if config.Node.Name == laggingNode {
			config.Timeouts = raftlog.Timeouts{Heartbeat: time.Hour, Election: time.Hour, Lease: time.Second}
		}
	}, 3, "us-east-1")
	id := create(c, kms.CreateKeyInput{}).KeyId
	endLag(c)
	return c, id
}

// startLag blocks connections from the other nodes to laggingNode, so that its log falls behind.
func startLag(c *nodetest.Cluster) {
	c.Faults(fault.Rule{Kind: fault.Partition, A: eastNode, B: laggingNode, OneWay: true}, fault.Rule{Kind: fault.Partition, A: "us-east-1/2", B: laggingNode, OneWay: true})
}

// endLag heals the partition and waits until laggingNode has caught up.
func endLag(c *nodetest.Cluster) {
	c.T.Helper()
	c.Faults()
	time.Sleep(10 * time.Second)
	if !c.Nodes[laggingNode].Status().Ready {
		c.T.Fatal("the lagging node is not ready")
	}
}

// TestGrantOnLaggingNode checks that a node that has not applied a grant honors it only with its
// token, and not after revocation. With eventual consistency, the node serves stale results for up
// to five seconds.
func TestGrantOnLaggingNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, key := withLaggingNode(t)
		encrypt := func(level string, tokens ...string) error {
			_, err := clientAs(c, alice, laggingNode).Encrypt(t.Context(), &kms.EncryptInput{KeyId: key, Plaintext: []byte("x"), GrantTokens: tokens},
				func(o *kms.Options) { o.RetryMaxAttempts = 1 }, kms.WithAPIOptions(smithyhttp.AddHeaderValue("X-Meridian-Consistency", level)))
			return err
		}
		revoke := func(grant *kms.CreateGrantOutput) {
			must(c.Client(eastNode).RevokeGrant(t.Context(), &kms.RevokeGrantInput{KeyId: key, GrantId: grant.GrantId}))(t)
		}
		const unconfirmed = "KMSInternalException" // returned by a node too stale to authorize the request

		startLag(c)
		granted := grantToAlice(c, key)
		denied(t, "without the token", encrypt("eventual"))
		for _, level := range []string{"eventual", "default"} {
			wantCode(t, "with the token, "+level, encrypt(level, *granted.GrantToken), "")
		}
		revoke(granted)
		denied(t, "with the token of a grant that was revoked before the node applied it", encrypt("eventual", *granted.GrantToken))
		wantCode(t, "without the token, on a node that must confirm the denial", encrypt("default"), unconfirmed)

		endLag(c)
		granted = grantToAlice(c, key)
		time.Sleep(time.Second)
		wantCode(t, "by a node that knows the grant", encrypt("default"), "")
		startLag(c)
		revoke(granted)
		time.Sleep(4 * time.Second)
		wantCode(t, "eventual, by a node that does not know of the revocation yet", encrypt("eventual", *granted.GrantToken), "")
		time.Sleep(time.Second)
		for _, tokens := range [][]string{nil, {*granted.GrantToken}} {
			wantCode(t, "five seconds after the last leader contact", encrypt("eventual", tokens...), unconfirmed)
		}
		wantCode(t, "with the token of a grant that was revoked, by a node that lacks the revocation", encrypt("default", *granted.GrantToken), unconfirmed)
		endLag(c)
		denied(t, "after the revocation was applied", encrypt("default", *granted.GrantToken))
	})
}

// TestExplainOnLaggingNode checks that explain uses stale state only if eventual consistency is
// requested.
func TestExplainOnLaggingNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, key := withLaggingNode(t)
		client := must(c.Connect(laggingNode))(t)
		query := func(consistency string) (adminapi.ExplainResponse, error) {
			return client.Explain(t.Context(), adminapi.Question{
				Principal: "arn:aws:iam::111122223333:user/alice", Action: "kms:Encrypt", Key: *key, Consistency: consistency,
			})
		}
		if r, err := query(""); err != nil || r.Allowed {
			t.Fatalf("before there is a grant: %+v, %v", r, err)
		}
		startLag(c)
		grantToAlice(c, key)
		if r, err := query("eventual"); err != nil || r.Allowed {
			t.Errorf("eventual, behind: %+v, %v", r, err)
		}
		var rejection *adminapi.ResponseError
		if r, err := query("strong"); !errors.As(err, &rejection) || rejection.Status != http.StatusServiceUnavailable {
			t.Errorf("strong consistency on a lagging node: %+v, %v; want 503", r, err)
		}
		if _, err := query("soon"); !errors.As(err, &rejection) || rejection.Status != http.StatusBadRequest {
			t.Errorf("an invalid consistency: %v", err)
		}
		endLag(c)
		if r, err := query("strong"); err != nil || !r.Allowed {
			t.Errorf("strong: %+v, %v", r, err)
		}
	})
}

// TestExplainAssumesSecureTransport checks that explain defaults aws:SecureTransport to true, as
// for real requests, and that the query can override it.
func TestExplainAssumesSecureTransport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1")
		c.Ready()
		key := create(c, kms.CreateKeyInput{Policy: new(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::000000000000:root"},
			"Action":"kms:*","Resource":"*","Condition":{"Bool":{"aws:SecureTransport":"true"}}}]}`)})
		for _, reqContext := range []map[string]string{nil, {"aws:SecureTransport": "false"}} {
			r, err := must(c.Connect(eastNode))(t).Explain(t.Context(), adminapi.Question{
				Principal: "arn:aws:iam::000000000000:root", Action: "kms:Encrypt", Key: *key.KeyId, Context: reqContext,
			})
			if err != nil || r.Allowed != (reqContext == nil) {
				t.Errorf("with %v: %+v, %v", reqContext, r, err)
			}
		}
	})
}
