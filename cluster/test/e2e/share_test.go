package e2e

import (
	"fmt"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestShare shares a key with another account, which can list and use it until the share is
// revoked.
func TestShare(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := serve(t)
	owner := c.retryingClient(east)
	key := owner.Make(false)
	m, err := owner.Describe(key)
	ok(t, err)
	partner := func(o *kms.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider("444455556666", "test", "")
	}
	encrypt := func() error {
		_, err := owner.Encrypt(t.Context(), &kms.EncryptInput{KeyId: m.Arn, Plaintext: []byte("x")}, partner)
		return err
	}
	found := func() string {
		out, err := owner.ListKeys(t.Context(), &kms.ListKeysInput{ResourceOwners: []types.ResourceOwnerType{types.ResourceOwnerTypeOtherAccountsViaRam}}, partner)
		ok(t, err)
		names := []string{}
		for _, k := range out.Keys {
			names = append(names, *k.KeyArn)
		}
		return fmt.Sprint(names)
	}

	kmstest.Refused(t, encrypt(), "AccessDeniedException")
	c.do(t, "share", key, "--with", "444455556666", "--allow", "kms:Decrypt")
	kmstest.Refused(t, encrypt(), "AccessDeniedException")
	if out, want := c.do(t, "share", key, "--with", "444455556666"), *m.Arn+"  444455556666  the default permission\n"; out != want {
		t.Errorf("what is shared: %q, want %q", out, want)
	}
	ok(t, encrypt())
	if got, want := found(), fmt.Sprint([]string{*m.Arn}); got != want {
		t.Errorf("the other account finds %s, want %s", got, want)
	}
	if out := c.do(t, "share", key, "--end"); out != "" {
		t.Errorf("shares remain after --end: %s", out)
	}
	kmstest.Refused(t, encrypt(), "AccessDeniedException")
	if got := found(); got != "[]" {
		t.Errorf("after the end the other account finds %s", got)
	}
}
