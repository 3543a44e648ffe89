package node_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/aws/aws-sdk-go-v2/service/sts"
	ststypes "github.com/aws/aws-sdk-go-v2/service/sts/types"

	"github.com/aws/smithy-go/middleware"

	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/api/throttle"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestRequestIsAuditedOnce checks that a request is audited only by the node that received it, even
// if that node forwarded it to the leader.
func TestRequestIsAuditedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 3, "us-east-1")
		c.Ready()
		names := c.File.Regions[0].Names()
		want := map[string]string{} // request ID to node, operation and key
		for _, name := range names {
			client := c.Client(name)
			key := must(client.CreateKey(t.Context(), &kms.CreateKeyInput{}))(t)
			expect := func(operation string, m middleware.Metadata) {
				id, _ := awsmiddleware.GetRequestIDMetadata(m)
				want[id] = name + " " + operation + " " + *key.KeyMetadata.Arn
			}
			expect("CreateKey", key.ResultMetadata)
			expect("Encrypt", must(client.Encrypt(t.Context(), &kms.EncryptInput{KeyId: key.KeyMetadata.KeyId, Plaintext: []byte("secret")}))(t).ResultMetadata)
			expect("DisableKey", must(client.DisableKey(t.Context(), &kms.DisableKeyInput{KeyId: key.KeyMetadata.KeyId}))(t).ResultMetadata)
			_, err := client.Encrypt(t.Context(), &kms.EncryptInput{KeyId: new("alias/nothing"), Plaintext: []byte("secret")})
			wantCode(t, "an alias that is not there", err, "NotFoundException")
		}
		rejected := 0
		for _, name := range names {
			for _, record := range auditRecords(c, name) {
				e := &record.Event
				if e.ErrorCode == "NotFoundException" {
					rejected++
					continue
				}
				if got := name + " " + e.Name + " " + resourceARNs(record); want[e.RequestID] != got || e.Meridian.Node != name {
					t.Errorf("recorded %s by %s, want %s: %s", got, e.Meridian.Node, want[e.RequestID], record.Line)
				}
				if !strings.Contains(string(record.Line), `"userAgent":"aws-sdk-go-v2/`) { // must outlive the request, since auditing is asynchronous
					t.Errorf("audit record lacks the user agent: %s", record.Line)
				}
				delete(want, e.RequestID)
			}
		}
		if len(want) > 0 || rejected != len(names) {
			t.Errorf("not audited: %v; %d failed requests audited, want %d", want, rejected, len(names))
		}
	})
}

// resourceARNs returns the resource ARNs of an audit record, separated by spaces.
func resourceARNs(r *audit.Record) string {
	var list []string
	for _, one := range r.Event.Resources {
		list = append(list, one.ARN)
	}
	return strings.Join(list, " ")
}

// TestBothRegionsAuditCrossRegionRequests replicates a key and moves its primary, then checks that
// each Region audits its side once, under the caller's request ID.
func TestBothRegionsAuditCrossRegionRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1", "eu-west-1")
		c.Ready()
		c.AwaitFeatureLevel()
		id := replicated(c, kms.CreateKeyInput{})
		ok(t, movePrimaryToWest(t, c.Client(eastNode), id))
		c.Eventually("the primary has moved", func() bool { return isPrimary(describeKey(c, westNode, id)) })
		c.AwaitReplication(westNode)
		seen := map[string]int{}     // count by Region, operation and caller
		requests := map[string]int{} // count by operation and request ID
		for _, name := range []string{eastNode, westNode} {
			for _, record := range auditRecords(c, name) {
				e := &record.Event
				if e.ReadOnly {
					continue
				}
				seen[e.Region+" "+e.Name+" "+e.Identity.InvokedBy]++
				requests[e.Name+e.RequestID]++
				if !record.Concerns(*id) && e.Name != "CreateKey" || e.Region != layout.RegionOf(name) {
					t.Errorf("audit record has the wrong key or Region: %s", record.Line)
				}
			}
		}
		for _, once := range []string{
			"us-east-1 ReplicateKey ", "eu-west-1 CreateKey kms.amazonaws.com", "us-east-1 UpdatePrimaryRegion ", "eu-west-1 UpdatePrimaryRegion kms.amazonaws.com",
		} {
			if seen[once] != 1 {
				t.Errorf("%d times %s", seen[once], once)
			}
		}
		if seen["us-east-1 SynchronizeMultiRegionKey AWS Internal"] == 0 {
			t.Errorf("the primary audited no SynchronizeMultiRegionKey event: %v", seen)
		}
		for name, n := range requests {
			if strings.HasPrefix(name, "UpdatePrimaryRegion") && n != 2 {
				t.Errorf("%d entries of %s, want one of each Region under the caller's request id", n, name)
			}
		}
	})
}

// TestAuditEdgeCases checks that STS requests, throttled requests and DeleteAlias are audited, and
// that unauthenticated requests and secrets are not.
func TestAuditEdgeCases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := withCallers(t, func(config *node.Config) { config.Throttle = throttle.Profile{"EnableKey": 0} }, 1, "us-east-1")
		ctx, client, alias := t.Context(), c.Client(eastNode), new("alias/gone")
		key := create(c, kms.CreateKeyInput{})
		must(client.CreateAlias(ctx, &kms.CreateAliasInput{AliasName: alias, TargetKeyId: key.KeyId}))(t)
		must(client.UpdateAlias(ctx, &kms.UpdateAliasInput{AliasName: alias, TargetKeyId: key.KeyId}))(t)
		must(client.DeleteAlias(ctx, &kms.DeleteAliasInput{AliasName: alias}))(t)
		_, err := client.EnableKey(ctx, &kms.EnableKeyInput{KeyId: key.KeyId}, func(o *kms.Options) { o.RetryMaxAttempts = 1 })
		wantCode(t, "throttled request", err, "ThrottlingException")
		wrong := static("AKIAADMINEXAMPLE0001", "wrong", "")
		_, err = clientAs(c, wrong, eastNode).DisableKey(ctx, &kms.DisableKeyInput{KeyId: key.KeyId})
		wantCode(t, "with a wrong secret", err, "InvalidSignatureException")
		tokens := sts.NewFromConfig(c.Config(eastNode, admin))
		must(tokens.GetCallerIdentity(ctx, nil))(t)
		session := must(tokens.GetSessionToken(ctx, &sts.GetSessionTokenInput{DurationSeconds: new(int32(900))}))(t).Credentials
		_, err = tokens.AssumeRole(ctx, &sts.AssumeRoleInput{
			RoleArn: new("arn:aws:iam::111122223333:role/none"), RoleSessionName: new("s1"), Tags: []ststypes.Tag{{Key: new("a"), Value: new("b")}},
		})
		wantCode(t, "a role that is not there", err, "AccessDenied")
		_, err = sts.NewFromConfig(c.Config(eastNode, wrong)).GetCallerIdentity(ctx, nil)
		wantCode(t, "with a wrong secret", err, "SignatureDoesNotMatch")

		var got []string
		for _, record := range auditRecords(c, eastNode) {
			e := &record.Event
			got = append(got, strings.TrimRight(e.Name+" "+e.ErrorCode+" "+strings.ReplaceAll(resourceARNs(record), "arn:aws:kms:us-east-1:111122223333:", ""), " "))
			for _, secret := range []string{*session.SecretAccessKey, *session.SessionToken, "admins-secret"} {
				if strings.Contains(record.Line, secret) {
					t.Errorf("%s records a secret", e.Name)
				}
			}
			if e.Identity.ARN != "arn:aws:iam::111122223333:user/admin" || e.RequestID == "" || e.SourceIP != "127.0.0.1" {
				t.Errorf("%s is recorded as %s", e.Name, record.Line)
			}
			if e.Name == "GetSessionToken" && !strings.Contains(record.Line, *session.AccessKeyId) {
				t.Errorf("the session's access key is not recorded: %s", record.Line)
			}
		}
		keyName := "key/" + *key.KeyId
		want := []string{
			"CreateKey  " + keyName, "CreateAlias  " + keyName + " alias/gone",
			"UpdateAlias  alias/gone " + keyName, "DeleteAlias  alias/gone " + keyName,
			"EnableKey ThrottlingException " + keyName, "GetCallerIdentity", "GetSessionToken", "AssumeRole AccessDenied arn:aws:iam::111122223333:role/none",
		}
		if !slices.Equal(got, want) {
			t.Errorf("recorded:\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	})
}
