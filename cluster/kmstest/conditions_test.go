package kmstest_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// The destination Region of ReplicateKey must see the whole user agent, or a client could avoid a
// Deny statement there by padding the header.
func TestLongUserAgentIsDeniedInPeerRegion(t *testing.T) {
	file := filepath.Join(t.TempDir(), "identity.yaml")
	kmstest.OK(t, os.WriteFile(file, []byte(`
accounts:
- id: "111122223333"
  users:
  - name: alice
    accessKeys: [{id: AKIAALICEEXAMPLE0001, secret: alices-secret}]
    inlinePolicies:
    - name: all
      document:
        Version: "2012-10-17"
        Statement:
        - {Effect: Allow, Action: "kms:*", Resource: "*"}
        - {Effect: Deny, Action: "kms:*", Resource: "*", Condition: {StringEquals: {"aws:RequestedRegion": eu-west-1}, StringLike: {"aws:UserAgent": "*legacy"}}}
`), 0o600))
	service := kmstest.Start(t, kmstest.Regions(east, west), kmstest.IdentityFile(file))
	alice := service.In(east).As("AKIAALICEEXAMPLE0001", "alices-secret")
	replicate := func(agent string) error {
		_, err := alice.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: new(alice.Make(true)), ReplicaRegion: new(west)},
			kms.WithAPIOptions(smithyhttp.SetHeaderValue("User-Agent", agent)))
		return err
	}
	padding := strings.Repeat("x", 2048-len("legacy")) // up to the header's size limit
	kmstest.OK(t, replicate(padding+"modern"))
	service.WaitConverged() // until the link is up, a denial would be asynchronous
	kmstest.Refused(t, replicate("legacy"), "AccessDeniedException")
	kmstest.Refused(t, replicate(padding+"legacy"), "AccessDeniedException")
}
