package node_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	kmstypes "github.com/aws/aws-sdk-go-v2/service/kms/types"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/aws-sdk-go-v2/service/sts/types"

	"github.com/meridian-kms/meridian/region/fault"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// session holds the AssumeRole parameters for a session of the role "envoy".
type session struct{ shift, source, policy, managed string }

// allowedSession is a role session that both Regions authorize.
var allowedSession = session{shift: "night", source: "alice"}

// twoRegions starts two connected Regions that use the test identity file.
func twoRegions(t *testing.T) *nodetest.Cluster {
	t.Helper()
	c := withCallers(t, func(*node.Config) {}, 1, "us-east-1", "eu-west-1")
	c.AwaitFeatureLevel()
	return c
}

// sessionClient returns a us-east-1 client that uses the role session s.
func sessionClient(c *nodetest.Cluster, s session) *kms.Client {
	role := stscreds.NewAssumeRoleProvider(sts.NewFromConfig(c.Config(east, admin)), "arn:aws:iam::111122223333:role/envoy", func(o *stscreds.AssumeRoleOptions) {
		o.RoleSessionName = "tour"
		if s.shift != "" {
			o.Tags = []types.Tag{{Key: aws.String("shift"), Value: &s.shift}}
		}
		if s.source != "" {
			o.SourceIdentity = &s.source
		}
		if s.policy != "" {
			o.Policy = &s.policy
		}
		if s.managed != "" {
			o.PolicyARNs = []types.PolicyDescriptorType{{Arn: &s.managed}}
		}
	})
	return clientAs(c, aws.NewCredentialsCache(role), east)
}

func replicateToWest(t testing.TB, c *kms.Client, id *string) error {
	_, err := c.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: id, ReplicaRegion: aws.String("eu-west-1")})
	return err
}

func movePrimaryToWest(t testing.TB, c *kms.Client, id *string) error {
	_, err := c.UpdatePrimaryRegion(t.Context(), &kms.UpdatePrimaryRegionInput{KeyId: id, PrimaryRegion: aws.String("eu-west-1")})
	return err
}

// deniedInWest lists sessions that us-east-1 authorizes but eu-west-1 denies, with the expected
// error text.
var deniedInWest = []struct {
	name     string
	session  session
	wantText string
}{
	{"without the tag that eu-west-1 asks for", session{source: "alice"}, "because no identity-based policy allows"},
	{"with another tag", session{shift: "day"}, "because no identity-based policy allows"},
	{"with a source identity that eu-west-1 denies", session{shift: "night", source: "mallory"}, "with an explicit deny in an identity-based policy"},
	{"with a policy that denies it there", session{shift: "night", policy: `{"Version":"2012-10-17","Statement":[` +
		`{"Effect":"Allow","Action":"kms:*","Resource":"*"},` +
		`{"Effect":"Deny","Action":["kms:CreateKey","kms:UpdatePrimaryRegion"],"Resource":"*","Condition":{"StringEquals":{"aws:RequestedRegion":"eu-west-1"}}}]}`}, "with an explicit deny in a session policy"},
	{"with a managed policy that allows us-east-1 alone", session{shift: "night", managed: "arn:aws:iam::111122223333:policy/east-alone"}, "because no session policy allows"},
}

// TestBothRegionsAuthorizeSession checks that the destination Region of ReplicateKey and
// UpdatePrimaryRegion evaluates the caller's session tags, source identity and session policies.
func TestBothRegionsAuthorizeSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := twoRegions(t)
		alone, whole := create(c, kms.CreateKeyInput{MultiRegion: new(true)}).KeyId, replicated(c, kms.CreateKeyInput{})
		for _, tt := range deniedInWest {
			denied(t, "ReplicateKey "+tt.name, replicateToWest(t, sessionClient(c, tt.session), alone), "assumed-role/envoy/tour", "kms:CreateKey on resource: *", tt.wantText)
			denied(t, "UpdatePrimaryRegion "+tt.name, movePrimaryToWest(t, sessionClient(c, tt.session), whole), "kms:UpdatePrimaryRegion on resource: arn:aws:kms:eu-west-1:", tt.wantText)
		}
		wantCode(t, "ReplicateKey by an authorized caller", replicateToWest(t, sessionClient(c, allowedSession), alone), "")
		wantCode(t, "UpdatePrimaryRegion by an authorized caller", movePrimaryToWest(t, sessionClient(c, allowedSession), whole), "")
		c.Eventually("the authorized changes are applied", func() bool {
			return describeKey(c, west, alone).KeyState == kmstypes.KeyStateEnabled && isPrimary(describeKey(c, west, whole))
		})
	})
}

func isPrimary(m kmstypes.KeyMetadata) bool {
	return m.KeyState == kmstypes.KeyStateEnabled && m.MultiRegionConfiguration.MultiRegionKeyType == kmstypes.MultiRegionKeyTypePrimary
}

// TestDeferredAuthorizationAfterPartition checks that requests accepted during a partition are
// authorized by the destination Region once the partition heals. A denial rolls the change back and
// appears in that Region's audit log.
func TestDeferredAuthorizationAfterPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := twoRegions(t)
		refused := sessionClient(c, deniedInWest[3].session)
		multi := kms.CreateKeyInput{MultiRegion: new(true)}
		replica, noReplica, moves, stays := create(c, multi).KeyId, create(c, multi).KeyId, replicated(c, multi), replicated(c, multi)
		c.Faults(fault.Rule{Kind: fault.Partition, A: "us-east-1", B: "eu-west-1"})
		time.Sleep(30 * time.Second) // long enough for us-east-1 to detect the partition
		for _, err := range []error{replicateToWest(t, sessionClient(c, allowedSession), replica), replicateToWest(t, refused, noReplica), movePrimaryToWest(t, sessionClient(c, allowedSession), moves), movePrimaryToWest(t, refused, stays)} {
			ok(t, err)
		}
		for _, id := range []*string{moves, stays} {
			if m := describeKey(c, east, id); m.KeyState != kmstypes.KeyStateUpdating || m.MultiRegionConfiguration.MultiRegionKeyType != kmstypes.MultiRegionKeyTypePrimary {
				t.Errorf("before the other Region consents, the primary is %s %s", m.KeyState, m.MultiRegionConfiguration.MultiRegionKeyType)
			}
		}
		c.Faults()
		c.Eventually("the authorized changes are applied", func() bool {
			return describeKey(c, west, replica).KeyState == kmstypes.KeyStateEnabled && isPrimary(describeKey(c, west, moves))
		})
		c.Eventually("the denied changes are rolled back", func() bool {
			local := describeKey(c, east, noReplica)
			return isPrimary(describeKey(c, east, stays)) && len(local.MultiRegionConfiguration.ReplicaKeys) == 0
		})
		if m := describeKey(c, west, stays); m.KeyState != kmstypes.KeyStateEnabled || isPrimary(m) {
			t.Errorf("replica after a denied promotion: %+v", m)
		}
		if m := describeKey(c, west, noReplica); m.KeyState != gone {
			t.Errorf("denied replica exists: %+v", m)
		}
		want := map[string]string{
			"CreateKey " + *noReplica: "AccessDeniedException", "UpdatePrimaryRegion " + *stays: "AccessDeniedException",
			"CreateKey " + *replica: "", "UpdatePrimaryRegion " + *moves: "",
		}
		for _, record := range auditRecords(c, west) {
			for name, code := range want {
				operation, id, _ := strings.Cut(name, " ")
				if record.Event.Name != operation || !strings.Contains(record.Line, id) {
					continue
				}
				if e := &record.Event; e.ErrorCode != code || code != "" && !strings.Contains(e.ErrorText, "assumed-role/envoy/tour") {
					t.Errorf("unexpected audit record: %s", record.Line)
				}
				delete(want, name)
			}
		}
		if len(want) > 0 {
			t.Errorf("not recorded by eu-west-1: %v", want)
		}
	})
}
