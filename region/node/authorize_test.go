package node_test

import (
	"encoding/json"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/keyengine/attestation"
	"github.com/meridian-kms/meridian/keyengine/attestation/attestationtest"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// grantToAlice grants the user alice permission to encrypt with key.
func grantToAlice(c *nodetest.Cluster, key *string) *kms.CreateGrantOutput {
	c.T.Helper()
	return must(c.Client(eastNode).CreateGrant(c.T.Context(), &kms.CreateGrantInput{
		KeyId: key, GranteePrincipal: new("arn:aws:iam::111122223333:user/alice"), Operations: []types.GrantOperation{types.GrantOperationEncrypt},
	}))(c.T)
}

// encrypt sends an Encrypt request as the user alice to the named node.
func encrypt(c *nodetest.Cluster, name string, key *string, tokens ...string) error {
	_, err := clientAs(c, alice, name).Encrypt(c.T.Context(), &kms.EncryptInput{KeyId: key, Plaintext: []byte("top-secret-plaintext"), GrantTokens: tokens})
	return err
}

// TestGrantTokens checks that a grant takes effect immediately with its token and after the grant
// delay without it, and that the token is useless after revocation.
func TestGrantTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := withCallers(t, func(config *node.Config) { config.Cluster.GrantDelayMillis = new(time.Minute.Milliseconds()) }, 3, "us-east-1")
		names, key := c.File.Regions[0].Names(), create(c, kms.CreateKeyInput{})
		granted := grantToAlice(c, key.KeyId)
		for _, name := range names {
			denied(t, name+" without the token", encrypt(c, name, key.KeyId), "because no identity-based policy allows the kms:Encrypt action", *key.Arn)
			wantCode(t, name+" with the token", encrypt(c, name, key.KeyId, *granted.GrantToken), "")
		}
		time.Sleep(time.Minute)
		for _, name := range names {
			wantCode(t, name+" a minute later", encrypt(c, name, key.KeyId), "")
		}
		must(c.Client(eastNode).RevokeGrant(t.Context(), &kms.RevokeGrantInput{KeyId: key.KeyId, GrantId: granted.GrantId}))(t)
		for _, name := range names {
			denied(t, name+" after the revocation", encrypt(c, name, key.KeyId, *granted.GrantToken))
		}
	})
}

// TestAccessDeniedMessages checks that a denial names the type of policy responsible, and does not
// reveal the key behind a ciphertext.
func TestAccessDeniedMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := withCallers(t, func(*node.Config) {}, 1, "us-east-1")
		key := create(c, kms.CreateKeyInput{})
		sealed := must(c.Client(eastNode).Encrypt(t.Context(), &kms.EncryptInput{KeyId: key.KeyId, Plaintext: []byte("x")}))(t).CiphertextBlob
		denying := create(c, kms.CreateKeyInput{Policy: new(strings.Replace(accountPolicy, `"Statement" : [`, `"Statement" : [ {"Effect":"Deny","Principal":{"AWS":"`+aliceARN+`"},"Action":"kms:Encrypt","Resource":"*"},`, 1))})
		granted := must(c.Client(eastNode).CreateGrant(t.Context(), &kms.CreateGrantInput{
			KeyId: key.KeyId, GranteePrincipal: new("arn:aws:iam::111122223333:user/admin"), Operations: []types.GrantOperation{types.GrantOperationEncrypt},
		}))(t)

		_, err := clientAs(c, alice, eastNode).Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: sealed})
		denied(t, "Decrypt", err, "User: "+aliceARN+" is not authorized to perform: kms:Decrypt on resource: "+*key.Arn+" because no identity-based policy allows the kms:Decrypt action")
		_, err = clientAs(c, alice, eastNode).RetireGrant(t.Context(), &kms.RetireGrantInput{KeyId: key.Arn, GrantId: granted.GrantId})
		denied(t, "RetireGrant", err, "User: "+aliceARN+" is not authorized to perform: kms:RetireGrant on resource: "+*key.Arn+" because no identity-based policy allows the kms:RetireGrant action")
		denied(t, "Encrypt with an invalid grant token", encrypt(c, eastNode, key.KeyId, "no token"), "kms:Encrypt on resource: "+*key.Arn+" because no identity-based policy allows the kms:Encrypt action")
		denied(t, "Encrypt", encrypt(c, eastNode, denying.KeyId), "kms:Encrypt on resource: "+*denying.Arn+" with an explicit deny in a resource-based policy")
	})
}

// TestHeadersInConditions checks that policy conditions see the current request's headers, not
// those of an earlier request on the connection. Only a service principal may set the source
// account and ARN, and an empty header counts as absent.
func TestHeadersInConditions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := withCallers(t, func(*node.Config) {}, 1, "us-east-1")
		const account, source = "X-Amz-Source-Account", "X-Amz-Source-Arn"
		key := create(c, kms.CreateKeyInput{Policy: new(strings.Replace(accountPolicy, `"Statement" : [`, `"Statement" : [
			{"Effect":"Allow","Principal":"*","Action":"kms:Encrypt","Resource":"*","Condition":{"StringEquals":{"aws:SourceAccount":"111122223333"}}},
			{"Effect":"Allow","Principal":"*","Action":"kms:Encrypt","Resource":"*","Condition":{"Null":{"aws:SourceArn":"false"}}},
			{"Effect":"Allow","Principal":"*","Action":"kms:Encrypt","Resource":"*","Condition":{"StringLike":{"aws:UserAgent":"backup/*"}}},`, 1))})
		for _, call := range []struct {
			what, header, value string
			caller              aws.CredentialsProvider
			code                string
		}{
			{"a service for this account", account, "111122223333", logs, ""},
			{"a service without a source account", "X-Other", "x", logs, "AccessDeniedException"},
			{"a service for another account", account, "444455556666", logs, "AccessDeniedException"},
			{"a user who poses as one", account, "111122223333", alice, "AccessDeniedException"},
			{"a service for a resource", source, "arn:aws:logs:us-east-1:111122223333:log-group:orders", logs, ""},
			{"a service with an empty source ARN", source, "", logs, "AccessDeniedException"},
			{"matching user agent", "User-Agent", "backup/2", alice, ""},
			{"another agent", "User-Agent", "restore/2", alice, "AccessDeniedException"},
		} {
			_, err := clientAs(c, call.caller, eastNode).Encrypt(t.Context(), &kms.EncryptInput{KeyId: key.Arn, Plaintext: []byte("x")},
				kms.WithAPIOptions(smithyhttp.SetHeaderValue(call.header, call.value)))
			wantCode(t, call.what, err, call.code)
		}
	})
}

// TestAttestationInConditions checks that enclaves and NitroTPM have separate condition keys.
func TestAttestationInConditions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		authority, enclave := attestationtest.NewAuthority(time.Now()), attestationtest.NewEnclave()
		roots := must(attestation.ParseRoots(authority.Root()))(t)
		c := withCallers(t, func(config *node.Config) { config.Attestation = roots }, 1, "us-east-1")
		documents := map[string][]byte{
			"enclave": authority.Document(enclave, time.Now()),
			"TPM": authority.Document(enclave, time.Now(), func(p attestationtest.Payload) {
				p["nitrotpm_pcrs"] = p["pcrs"]
				delete(p, "pcrs")
			}),
		}
		for register, allowed := range map[string]string{"ImageSha384": "enclave", "PCR1": "enclave", "NitroTPMPCR1": "TPM", "PCR8": ""} {
			key := create(c, kms.CreateKeyInput{Policy: new(strings.Replace(accountPolicy, `"Statement" : [`, `"Statement" : [
				{"Effect":"Allow","Principal":"*","Action":"kms:GenerateDataKey","Resource":"*",
				 "Condition":{"StringEquals":{"kms:RecipientAttestation:`+register+`":"`+strings.Repeat("00", 48)+`"}}},`, 1))})
			for kind, document := range documents {
				_, err := clientAs(c, alice, eastNode).GenerateDataKey(t.Context(), &kms.GenerateDataKeyInput{
					KeyId:     key.KeyId,
					KeySpec:   types.DataKeySpecAes256,
					Recipient: &types.RecipientInfo{AttestationDocument: document, KeyEncryptionAlgorithm: types.KeyEncryptionMechanismRsaesOaepSha256},
				})
				want := "AccessDeniedException"
				if kind == allowed {
					want = ""
				}
				wantCode(t, register+" of the "+kind, err, want)
			}
		}
	})
}

// TestLagProfileDelaysGrants checks that the active lag profile sets the grant delay unless the
// cluster configures one explicitly.
func TestLagProfileDelaysGrants(t *testing.T) {
	for name, test := range map[string]struct {
		explicit *int64
		profile  time.Duration
		late     bool
	}{
		"delay from the profile":               {profile: time.Hour, late: true},
		"no delay in the profile":              {},
		"explicit zero delay":                  {profile: time.Hour, explicit: new(int64(0))},
		"explicit delay":                       {explicit: new(time.Hour.Milliseconds()), late: true},
		"explicit delay overrides the profile": {profile: time.Millisecond, explicit: new(time.Hour.Milliseconds()), late: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var settings *replication.LiveSettings
				c := withCallers(t, func(config *node.Config) {
					settings, config.Cluster.GrantDelayMillis = config.Replication, test.explicit
				}, 1, "us-east-1")
				setProfile := func(version uint64, p lagprofile.Profile) {
					ok(t, settings.Set(replication.Settings{Format: replication.SettingsFormat, Version: version, Lag: p}))
				}
				setProfile(1, lagprofile.Profile{Grants: lagprofile.Fixed(test.profile)})
				key := create(c, kms.CreateKeyInput{}).KeyId
				wantCode(t, "with the token", encrypt(c, eastNode, key, *grantToAlice(c, key).GrantToken), "")
				wantCodes := map[bool]string{true: "AccessDeniedException"}
				wantCode(t, "without the token", encrypt(c, eastNode, key), wantCodes[test.late])
				setProfile(2, lagprofile.Profile{})
				wantCode(t, "after clearing the profile", encrypt(c, eastNode, key), wantCodes[test.late && test.explicit != nil])
			})
		})
	}
}

// TestDestinationRegionAuthorizes checks that the destination Region also authorizes a cross-Region
// request, and that the caller receives its denial.
func TestDestinationRegionAuthorizes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := withCallers(t, func(config *node.Config) { config.Cluster.Explain = true }, 1, "us-east-1", "eu-west-1")
		c.AwaitFeatureLevel() // until the link is up, a denial would be asynchronous
		client := clientAs(c, eastOnlyUser, eastNode)
		id := must(client.CreateKey(t.Context(), &kms.CreateKeyInput{MultiRegion: new(true)}))(t).KeyMetadata.KeyId
		denied(t, "ReplicateKey", replicateToWest(t, client, id), "kms:CreateKey on resource: *")
		replicate(c, id)
		denied(t, "UpdatePrimaryRegion", movePrimaryToWest(t, client, id), "kms:UpdatePrimaryRegion on resource: arn:aws:kms:eu-west-1:111122223333:key/"+*id)
		wantCode(t, "UpdatePrimaryRegion by an authorized caller", movePrimaryToWest(t, c.Client(eastNode), id), "")

		out := must(client.DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: id}, kms.WithAPIOptions(smithyhttp.AddHeaderValue("X-Meridian-Explain", "1"))))(t)
		var list []region.Explanation
		ok(t, json.Unmarshal([]byte(awsmiddleware.GetRawResponse(out.ResultMetadata).(*smithyhttp.Response).Header.Get("X-Meridian-Explain")), &list))
		if len(list) != 1 {
			t.Fatalf("explanations = %+v, want exactly 1", list)
		}
		if !list[0].Allowed {
			t.Errorf("explained as denied, want allowed: %+v", list[0])
		}
		if list[0].Reason != "identity" {
			t.Errorf("Reason = %q, want identity", list[0].Reason)
		}
		if want := "East"; !strings.Contains(list[0].By, want) {
			t.Errorf("deciding statement %q lacks %q", list[0].By, want)
		}
		if want := "Enable IAM User Permissions"; !strings.Contains(list[0].Via, want) {
			t.Errorf("delegating statement %q lacks %q", list[0].Via, want)
		}
	})
}

// TestSoftAuthorization checks that soft mode executes denied requests and logs each with its
// error. Allowed requests are not logged, and the default mode still denies.
func TestSoftAuthorization(t *testing.T) {
	for mode, want := range map[string]int{"": 0, "soft": 1} {
		t.Run("mode "+mode, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log strings.Builder // the slog handler serializes writes
				c := withCallers(t, func(config *node.Config) {
					config.Cluster.Authorization = mode
					config.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
				}, 1, "us-east-1")
				key := create(c, kms.CreateKeyInput{})
				wantCode(t, "unauthorized Encrypt", encrypt(c, eastNode, key.KeyId), map[string]string{"": "AccessDeniedException"}[mode])
				c.Stop(eastNode)
				var output []string
				for line := range strings.Lines(log.String()) {
					if strings.Contains(line, "authorization is soft") {
						output = append(output, line)
					}
				}
				if len(output) != want {
					t.Fatalf("unexpected soft authorization log lines: %q", output)
				}
				for _, line := range output {
					for _, word := range []string{"user/alice", "action=kms:Encrypt", *key.Arn, "no identity-based policy allows"} {
						if !strings.Contains(line, word) {
							t.Errorf("%q lacks %q", line, word)
						}
					}
					if strings.Contains(line, "top-secret-plaintext") {
						t.Error("the log has the plaintext")
					}
				}
			})
		})
	}
}
