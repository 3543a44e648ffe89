package node_test

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"github.com/aws/smithy-go"

	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// The first node of each of the two Regions that most tests use.
const eastNode, westNode = "us-east-1/1", "eu-west-1/1"

// identityFile is the identity file for tests. The role "envoy" has full KMS access in us-east-1.
// Its access in eu-west-1 depends on the session's tags, source identity and session policies.
const identityFile = `
services: [{name: logs.amazonaws.com, accessKeys: [{id: AKIALOGSEXAMPLE00001, secret: logs-secret}]}]
accounts:
- id: "111122223333"
  policies:
  - name: east-alone
    document: {Version: "2012-10-17", Statement: [{Effect: Allow, Action: "kms:*", Resource: "*", Condition: {StringEquals: {"aws:RequestedRegion": us-east-1}}}]}
  users:
  - name: admin
    inlinePolicies: [{name: all, document: {Version: "2012-10-17", Statement: [{Effect: Allow, Action: ["kms:*", "sts:*"], Resource: "*"}]}}]
    accessKeys: [{id: AKIAADMINEXAMPLE0001, secret: admins-secret}]
  - name: alice
    accessKeys: [{id: AKIAALICEEXAMPLE0001, secret: alices-secret}]
  - name: east
    inlinePolicies: [{name: here, document: {Version: "2012-10-17", Statement: [{Sid: East, Effect: Allow, Action: "kms:*", Resource: "*", Condition: {StringEquals: {"aws:RequestedRegion": us-east-1}}}]}}]
    accessKeys: [{id: AKIAEASTEREXAMPLE001, secret: easts-secret}]
  roles:
  - name: envoy
    trustPolicy: {Version: "2012-10-17", Statement: [{Effect: Allow, Principal: {AWS: "111122223333"}, Action: ["sts:AssumeRole", "sts:TagSession", "sts:SetSourceIdentity"]}, {Effect: Deny, Principal: "*", Action: "sts:*", Condition: {Bool: {"aws:SecureTransport": "false"}}}]}
    inlinePolicies:
    - name: all
      document:
        Version: "2012-10-17"
        Statement:
        - {Effect: Allow, Action: "kms:*", Resource: "*", Condition: {StringEquals: {"aws:RequestedRegion": us-east-1}}}
        - {Sid: Night, Effect: Allow, Action: "kms:*", Resource: "*", Condition: {StringEquals: {"aws:RequestedRegion": eu-west-1, "aws:PrincipalTag/shift": night}, IpAddress: {"aws:SourceIp": 127.0.0.0/8}}}
        - {Sid: Usual, Effect: Deny, Action: "kms:*", Resource: "*", Condition: {Bool: {"aws:SecureTransport": "false"}}}
        - {Sid: Mallory, Effect: Deny, Action: "kms:*", Resource: "*", Condition: {StringEquals: {"aws:RequestedRegion": eu-west-1, "aws:SourceIdentity": mallory}}}
`

const aliceARN = "arn:aws:iam::111122223333:user/alice"

// accountPolicy is the default key policy for the test account.
var accountPolicy = policy.Default("aws", "111122223333")

var (
	admin        = static("AKIAADMINEXAMPLE0001", "admins-secret", "")
	alice        = static("AKIAALICEEXAMPLE0001", "alices-secret", "")
	eastOnlyUser = static("AKIAEASTEREXAMPLE001", "easts-secret", "")
	logs         = static("AKIALOGSEXAMPLE00001", "logs-secret", "")
)

func static(id, secret, token string) aws.CredentialsProvider {
	return credentials.NewStaticCredentialsProvider(id, secret, token)
}

// withCallers starts a cluster that uses identityFile and waits until it is ready. Its Client acts
// as the user admin.
func withCallers(t testing.TB, change func(*node.Config), nodes int, regions ...string) *nodetest.Cluster {
	t.Helper()
	file := filepath.Join(t.TempDir(), "identity.yaml")
	ok(t, os.WriteFile(file, []byte(identityFile), 0o600))
	c := nodetest.NewWith(t, func(config *node.Config) {
		config.Identity = file
		change(config)
	}, nodes, regions...)
	c.Caller = admin
	c.Ready()
	return c
}

// clientAs returns a KMS client for the named node that signs with the given credentials.
func clientAs(c *nodetest.Cluster, caller aws.CredentialsProvider, name string) *kms.Client {
	return kms.NewFromConfig(c.Config(name, caller))
}

// must returns a function that returns v, or fails the test immediately if err is not nil.
func must[T any](resp T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		ok(t, err)
		return resp
	}
}

func ok(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantCode checks that err is an API error with the given code and that its message contains all
// words. An empty code means that err must be nil.
func wantCode(t testing.TB, what string, err error, code string, words ...string) {
	t.Helper()
	var apiErr smithy.APIError
	switch {
	case err == nil && code == "":
		return
	case !errors.As(err, &apiErr) || apiErr.ErrorCode() != code:
		t.Errorf("%s: %v, want %q", what, err, code)
		return
	}
	for _, w := range words {
		if !strings.Contains(apiErr.ErrorMessage(), w) {
			t.Errorf("%s: %q lacks %q", what, apiErr.ErrorMessage(), w)
		}
	}
}

func denied(t testing.TB, what string, err error, words ...string) {
	t.Helper()
	wantCode(t, what, err, "AccessDeniedException", words...)
}

// create creates a key in the first Region and returns its metadata.
func create(c *nodetest.Cluster, in kms.CreateKeyInput) *types.KeyMetadata {
	c.T.Helper()
	return must(c.Client(c.File.Regions[0].Nodes[0].Name).CreateKey(c.T.Context(), &in))(c.T).KeyMetadata
}

// replicated creates a multi-Region key in the first Region, replicates it to the second, and
// returns its ID.
func replicated(c *nodetest.Cluster, in kms.CreateKeyInput) *string {
	c.T.Helper()
	in.MultiRegion = new(true)
	id := create(c, in).KeyId
	replicate(c, id)
	return id
}

// replicate replicates a key from the first Region to the second, and waits until both Regions know
// that the replica is enabled.
func replicate(c *nodetest.Cluster, id *string) {
	c.T.Helper()
	from, to := c.File.Regions[0].Nodes[0].Name, c.File.Regions[1]
	must(c.Client(from).ReplicateKey(c.T.Context(), &kms.ReplicateKeyInput{KeyId: id, ReplicaRegion: &to.Name}))(c.T)
	c.Eventually("the replica is enabled", func() bool { return describeKey(c, to.Nodes[0].Name, id).KeyState == types.KeyStateEnabled })
	c.AwaitReplication(from)
}

// gone is the pseudo-state that describeKey returns for a key that does not exist.
const gone types.KeyState = "gone"

// describeKey returns a key's metadata from the named node. The state is gone for a missing key,
// and empty on any other error.
func describeKey(c *nodetest.Cluster, name string, id *string) types.KeyMetadata {
	out, err := c.Client(name).DescribeKey(c.T.Context(), &kms.DescribeKeyInput{KeyId: id})
	var missing *types.NotFoundException
	switch {
	case errors.As(err, &missing):
		return types.KeyMetadata{KeyState: gone}
	case err != nil:
		return types.KeyMetadata{}
	}
	return *out.KeyMetadata
}

// auditRecords lets the named node audit its latest events, stops it, and returns its audit log.
func auditRecords(c *nodetest.Cluster, name string) (all []*audit.Record) {
	c.T.Helper()
	time.Sleep(10 * time.Second)
	c.Stop(name)
	r := audit.NewReader(c.Dir.Node(name).Audit())
	defer r.Close()
	ok(c.T, r.Read(func(record *audit.Record) error {
		all = append(all, record)
		return nil
	}))
	return all
}

// signed returns a SigV4-signed request to a node in us-east-1. It has no SDK invocation ID, so
// identical requests in the same second have the same signature.
func signed(t testing.TB, caller aws.CredentialsProvider, n *layout.Node, operation, body string) *http.Request {
	t.Helper()
	r := must(http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.KMS+"/", strings.NewReader(body)))(t)
	r.Header.Set("Content-Type", "application/x-amz-json-1.1")
	r.Header.Set("X-Amz-Target", "TrentService."+operation)
	sum := sha256.Sum256([]byte(body))
	ok(t, v4.NewSigner().SignHTTP(t.Context(), must(caller.Retrieve(t.Context()))(t), r, hex.EncodeToString(sum[:]), "kms", "us-east-1", time.Now()))
	return r
}

// send sends r and returns the response and its body.
func send(c *nodetest.Cluster, r *http.Request) (*http.Response, string) {
	c.T.Helper()
	resp := must(c.HTTP.Do(r))(c.T)
	defer resp.Body.Close()
	return resp, string(must(io.ReadAll(resp.Body))(c.T))
}
