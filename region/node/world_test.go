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
	"github.com/meridian-kms/meridian/region/audit"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// The first nodes of the Regions that most tests have.
const east, west = "us-east-1/1", "eu-west-1/1"

// callers is an identity file. Its role envoy may do in us-east-1 whatever it likes; what it may do in eu-west-1 its session decides: its
// tags and its source identity say so in the role's own policy, and AssumeRole adds policies.
const callers = `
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

// accountPolicy is the policy of a key that was made without one.
var accountPolicy = policy.Default("aws", "111122223333")

var (
	admin    = static("AKIAADMINEXAMPLE0001", "admins-secret", "")
	alice    = static("AKIAALICEEXAMPLE0001", "alices-secret", "")
	easterly = static("AKIAEASTEREXAMPLE001", "easts-secret", "")
	logs     = static("AKIALOGSEXAMPLE00001", "logs-secret", "")
)

func static(id, secret, token string) aws.CredentialsProvider {
	return credentials.NewStaticCredentialsProvider(id, secret, token)
}

// withCallers is a cluster that knows the callers of the file, and is ready. Its Client is admin.
func withCallers(t testing.TB, change func(*node.Config), nodes int, regions ...string) *nodetest.Cluster {
	t.Helper()
	file := filepath.Join(t.TempDir(), "identity.yaml")
	ok(t, os.WriteFile(file, []byte(callers), 0o600))
	c := nodetest.NewWith(t, func(config *node.Config) {
		config.Identity = file
		change(config)
	}, nodes, regions...)
	c.Caller = admin
	c.Ready()
	return c
}

// as is a client of a node.
func as(c *nodetest.Cluster, caller aws.CredentialsProvider, name string) *kms.Client {
	return kms.NewFromConfig(c.Config(name, caller))
}

// must returns what a call answered without which the test has nothing to go on with.
func must[T any](answer T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		ok(t, err)
		return answer
	}
}

func ok(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// answers requires a fault with a code and with words in its message; an empty code is no fault.
func answers(t testing.TB, what string, err error, code string, words ...string) {
	t.Helper()
	var fault smithy.APIError
	switch {
	case err == nil && code == "":
		return
	case !errors.As(err, &fault) || fault.ErrorCode() != code:
		t.Errorf("%s: %v, want %q", what, err, code)
		return
	}
	for _, w := range words {
		if !strings.Contains(fault.ErrorMessage(), w) {
			t.Errorf("%s: %q lacks %q", what, fault.ErrorMessage(), w)
		}
	}
}

func denied(t testing.TB, what string, err error, words ...string) {
	t.Helper()
	answers(t, what, err, "AccessDeniedException", words...)
}

// create makes a key in the first Region.
func create(c *nodetest.Cluster, in kms.CreateKeyInput) *types.KeyMetadata {
	c.T.Helper()
	return must(c.Client(c.File.Regions[0].Nodes[0].Name).CreateKey(c.T.Context(), &in))(c.T).KeyMetadata
}

// replicated makes a key in the first Region, with a replica in the second.
func replicated(c *nodetest.Cluster, in kms.CreateKeyInput) *string {
	c.T.Helper()
	in.MultiRegion = new(true)
	id := create(c, in).KeyId
	replicate(c, id)
	return id
}

// replicate gives a key of the first Region a replica in the second, and waits until it can be used and the first one knows that.
func replicate(c *nodetest.Cluster, id *string) {
	c.T.Helper()
	from, to := c.File.Regions[0].Nodes[0].Name, c.File.Regions[1]
	must(c.Client(from).ReplicateKey(c.T.Context(), &kms.ReplicateKeyInput{KeyId: id, ReplicaRegion: &to.Name}))(c.T)
	c.Eventually("the replica is enabled", func() bool { return member(c, to.Nodes[0].Name, id).KeyState == types.KeyStateEnabled })
	c.Settled(from)
}

// gone is the state of a key that a Region has not.
const gone types.KeyState = "gone"

// member is what a node says of a key.
func member(c *nodetest.Cluster, name string, id *string) types.KeyMetadata {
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

// calls stops a node that had time to look at the newest events, and returns the calls that it recorded.
func calls(c *nodetest.Cluster, name string) (all []*audit.Record) {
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

// signed is a call of a node in us-east-1. The signature does not cover what tells two equal calls apart.
func signed(t testing.TB, caller aws.CredentialsProvider, n *layout.Node, operation, body string) *http.Request {
	t.Helper()
	r := must(http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.KMS+"/", strings.NewReader(body)))(t)
	r.Header.Set("Content-Type", "application/x-amz-json-1.1")
	r.Header.Set("X-Amz-Target", "TrentService."+operation)
	sum := sha256.Sum256([]byte(body))
	ok(t, v4.NewSigner().SignHTTP(t.Context(), must(caller.Retrieve(t.Context()))(t), r, hex.EncodeToString(sum[:]), "kms", "us-east-1", time.Now()))
	return r
}

// send returns an answer, and its body.
func send(c *nodetest.Cluster, r *http.Request) (*http.Response, string) {
	c.T.Helper()
	answer := must(c.HTTP.Do(r))(c.T)
	defer answer.Body.Close()
	return answer, string(must(io.ReadAll(answer.Body))(c.T))
}
