package node_test

import (
	"os"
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
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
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
	role := stscreds.NewAssumeRoleProvider(sts.NewFromConfig(c.Config(eastNode, admin)), "arn:aws:iam::111122223333:role/envoy", func(o *stscreds.AssumeRoleOptions) {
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
	return clientAs(c, aws.NewCredentialsCache(role), eastNode)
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
			return describeKey(c, westNode, alone).KeyState == kmstypes.KeyStateEnabled && isPrimary(describeKey(c, westNode, whole))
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
		rejected := sessionClient(c, deniedInWest[3].session)
		multi := kms.CreateKeyInput{MultiRegion: new(true)}
		replica, noReplica, moves, stays := create(c, multi).KeyId, create(c, multi).KeyId, replicated(c, multi), replicated(c, multi)
		c.Faults(fault.Rule{Kind: fault.Partition, A: "us-east-1", B: "eu-west-1"})
		time.Sleep(30 * time.Second) // long enough for us-east-1 to detect the partition
		for _, err := range []error{replicateToWest(t, sessionClient(c, allowedSession), replica), replicateToWest(t, rejected, noReplica), movePrimaryToWest(t, sessionClient(c, allowedSession), moves), movePrimaryToWest(t, rejected, stays)} {
			ok(t, err)
		}
		for _, id := range []*string{moves, stays} {
			if m := describeKey(c, eastNode, id); m.KeyState != kmstypes.KeyStateUpdating || m.MultiRegionConfiguration.MultiRegionKeyType != kmstypes.MultiRegionKeyTypePrimary {
				t.Errorf("before the other Region consents, the primary is %s %s", m.KeyState, m.MultiRegionConfiguration.MultiRegionKeyType)
			}
		}
		c.Faults()
		c.Eventually("the authorized changes are applied", func() bool {
			return describeKey(c, westNode, replica).KeyState == kmstypes.KeyStateEnabled && isPrimary(describeKey(c, westNode, moves))
		})
		c.Eventually("the denied changes are rolled back", func() bool {
			local := describeKey(c, eastNode, noReplica)
			return isPrimary(describeKey(c, eastNode, stays)) && len(local.MultiRegionConfiguration.ReplicaKeys) == 0
		})
		if m := describeKey(c, westNode, stays); m.KeyState != kmstypes.KeyStateEnabled || isPrimary(m) {
			t.Errorf("replica after a denied promotion: %+v", m)
		}
		if m := describeKey(c, westNode, noReplica); m.KeyState != gone {
			t.Errorf("denied replica exists: %+v", m)
		}
		want := map[string]string{
			"CreateKey " + *noReplica: "AccessDenied", "UpdatePrimaryRegion " + *stays: "AccessDenied",
			"CreateKey " + *replica: "", "UpdatePrimaryRegion " + *moves: "",
		}
		for _, record := range auditRecords(c, westNode) {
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

// withStatement returns the default key policy with one more statement.
func withStatement(statement string) *string {
	return new(strings.Replace(accountPolicy, `"Statement" : [`, `"Statement" : [`+statement+",", 1))
}

// replicatedWith returns a key whose replica in eu-west-1 has the given policy.
func replicatedWith(c *nodetest.Cluster, primaryPolicy, replicaPolicy *string) kmstypes.KeyMetadata {
	key := create(c, kms.CreateKeyInput{MultiRegion: new(true), Policy: primaryPolicy})
	in := &kms.ReplicateKeyInput{KeyId: key.KeyId, ReplicaRegion: new("eu-west-1"), Policy: replicaPolicy}
	must(c.Client(eastNode).ReplicateKey(c.T.Context(), in))(c.T)
	c.Eventually("the replica is enabled", func() bool { return describeKey(c, westNode, key.KeyId).KeyState == kmstypes.KeyStateEnabled })
	c.AwaitReplication(eastNode)
	return *key
}

// TestSecondRegionSeesRequestContext checks the condition keys of a service's request in the second
// Region.
func TestSecondRegionSeesRequestContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := twoRegions(t)
		const (
			source = "arn:aws:logs:us-east-1:111122223333:log-group:orders"
			allow  = `{"Effect":"Allow","Principal":{"Service":"logs.amazonaws.com"},"Action":"kms:*","Resource":"*"`
		)
		key := replicatedWith(c, withStatement(allow+"}"), withStatement(allow+`,"Condition":{"StringEquals":{
			"aws:SourceArn":"`+source+`","aws:SourceAccount":"111122223333",
			"aws:ViaAWSService":"true","aws:CalledViaLast":"kms.amazonaws.com"}}}`))
		move := func(source string) error {
			in := &kms.UpdatePrimaryRegionInput{KeyId: key.Arn, PrimaryRegion: new("eu-west-1")}
			_, err := clientAs(c, logs, eastNode).UpdatePrimaryRegion(t.Context(), in, kms.WithAPIOptions(
				smithyhttp.SetHeaderValue("X-Amz-Source-Arn", source),
				smithyhttp.SetHeaderValue("X-Amz-Source-Account", "111122223333"),
			))
			return err
		}
		denied(t, "another source", move(source+"-other"), "arn:aws:kms:eu-west-1:")
		ok(t, move(source))
	})
}

// TestDeferredAuthorizationUsesRequestTime checks that a permission does not lapse while the second
// Region is unreachable.
func TestDeferredAuthorizationUsesRequestTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := twoRegions(t)
		key := create(c, kms.CreateKeyInput{MultiRegion: new(true)}).KeyId
		c.Faults(fault.Rule{Kind: fault.Partition, A: "us-east-1", B: "eu-west-1"})
		brief := allowedSession
		brief.policy = `{"Statement":{"Effect":"Allow","Action":"kms:*","Resource":"*","Condition":{"DateLessThan":{"aws:CurrentTime":"` +
			time.Now().Add(time.Minute).UTC().Format(time.RFC3339) + `"}}}}`
		ok(t, replicateToWest(t, sessionClient(c, brief), key))
		time.Sleep(2 * time.Minute)
		c.Faults()
		c.Eventually("the replica is enabled", func() bool { return describeKey(c, westNode, key).KeyState == kmstypes.KeyStateEnabled })
	})
}

// TestSecondRegionDecidesOnce checks that requests that both Regions allowed complete although the
// caller is deleted while replication lags.
func TestSecondRegionDecidesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var file string
		var settings []*replication.LiveSettings
		c := withCallers(t, func(config *node.Config) {
			file = config.Identity
			settings = append(settings, config.Replication)
		}, 1, "us-east-1", "eu-west-1")
		c.AwaitFeatureLevel()
		multi := kms.CreateKeyInput{MultiRegion: new(true)}
		replica, moves := create(c, multi).KeyId, replicated(c, multi)
		lag := lagprofile.Profile{Classes: map[lagprofile.Class]lagprofile.Dist{}}
		for _, class := range []lagprofile.Class{lagprofile.Appearance, lagprofile.Primary} {
			lag.Classes[class] = lagprofile.Fixed(3 * time.Second)
		}
		for _, s := range settings {
			ok(t, s.Set(replication.Settings{Format: replication.SettingsFormat, Version: 1, Lag: lag}))
		}
		ok(t, replicateToWest(t, sessionClient(c, allowedSession), replica))
		ok(t, movePrimaryToWest(t, sessionClient(c, allowedSession), moves))
		ok(t, os.WriteFile(file, []byte(strings.Replace(identityFile, "name: envoy", "name: successor", 1)), 0o600))
		must(must(c.Connect(westNode))(t).ReloadIdentity(t.Context()))(t)
		if state := describeKey(c, westNode, replica).KeyState; state != gone {
			t.Fatalf("the replica is already %s", state)
		}
		c.Eventually("both changes are applied", func() bool {
			return describeKey(c, westNode, replica).KeyState == kmstypes.KeyStateEnabled && isPrimary(describeKey(c, westNode, moves))
		})
	})
}

// TestFederatedUser checks that a federated user has the permissions that both its issuer and its
// session policy have, in both Regions, and that a grant to it needs neither.
func TestFederatedUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := twoRegions(t)
		const bob = "arn:aws:sts::111122223333:federated-user/bob"
		token := func(issuer aws.CredentialsProvider, policy *string) (aws.CredentialsProvider, error) {
			out, err := sts.NewFromConfig(c.Config(eastNode, issuer)).GetFederationToken(t.Context(), &sts.GetFederationTokenInput{Name: new("bob"), Policy: policy})
			if err != nil {
				return nil, err
			}
			if *out.FederatedUser.Arn != bob {
				t.Errorf("federated user's ARN = %q, want %q", *out.FederatedUser.Arn, bob)
			}
			if got := *out.FederatedUser.FederatedUserId; got != "111122223333:bob" {
				t.Errorf("FederatedUserId = %q, want 111122223333:bob", got)
			}
			return static(*out.Credentials.AccessKeyId, *out.Credentials.SecretAccessKey, *out.Credentials.SessionToken), nil
		}
		allow := func(region string) *string {
			return new(`{"Statement":{"Effect":"Allow","Action":"*","Resource":"*","Condition":{"StringLike":{"aws:RequestedRegion":"` + region + `"}}}}`)
		}
		_, err := token(alice, nil)
		wantCode(t, "an issuer without permission", err, "AccessDenied", "sts:GetFederationToken on resource: "+bob)

		key := create(c, kms.CreateKeyInput{MultiRegion: new(true)}).KeyId
		denied(t, "limited to us-east-1", replicateToWest(t, clientAs(c, must(token(admin, allow("us-east-1")))(t), eastNode), key), bob, "kms:CreateKey", "no session policy")
		unlimited := must(token(admin, allow("*")))(t)
		ok(t, replicateToWest(t, clientAs(c, unlimited, eastNode), key))
		_, err = token(unlimited, nil)
		wantCode(t, "a federated issuer", err, "AccessDenied", "session credentials")
		_, err = sts.NewFromConfig(c.Config(eastNode, unlimited)).AssumeRole(t.Context(), &sts.AssumeRoleInput{
			RoleArn: new("arn:aws:iam::111122223333:role/envoy"), RoleSessionName: new("tour"),
		})
		wantCode(t, "AssumeRole", err, "AccessDenied")

		client := clientAs(c, must(token(admin, nil))(t), eastNode)
		in := &kms.EncryptInput{KeyId: key, Plaintext: []byte("x")}
		_, err = client.Encrypt(t.Context(), in)
		denied(t, "without a session policy", err, "no session policy")
		grant := must(c.Client(eastNode).CreateGrant(t.Context(), &kms.CreateGrantInput{
			KeyId: key, GranteePrincipal: new(bob), RetiringPrincipal: new(bob), Operations: []kmstypes.GrantOperation{kmstypes.GrantOperationEncrypt},
		}))(t)
		must(client.Encrypt(t.Context(), in))(t)
		must(client.RetireGrant(t.Context(), &kms.RetireGrantInput{GrantToken: grant.GrantToken}))(t)
	})
}
