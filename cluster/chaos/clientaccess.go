package chaos

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/keyengine/arn"
)

// This file sends the workload's requests for grants and key policies. They allow and deny a few operations to the
// key's guest: the root user of the account that does not own the key.

// guestOf returns the account of a key's guest; "" is the default account.
func guestOf(at *slot) string {
	if at.account == "" {
		return secondAccount
	}
	return ""
}

func rootUser(region, account string) string {
	return fmt.Sprintf("arn:%s:iam::%s:root", arn.PartitionOf(region), cmp.Or(account, history.DefaultAccount))
}

// keyARN returns the name by which another account refers to a key.
func keyARN(region string, at *slot, key string) *string {
	owner := cmp.Or(at.account, history.DefaultAccount)
	return new(arn.Key{Partition: arn.PartitionOf(region), Region: region, Account: owner, ID: key}.String())
}

// callAsGuest sends DescribeKey or Encrypt for a key of the other account.
func (c *client) callAsGuest(ctx context.Context, s Step, at *slot, key string) (err error) {
	guest, name := c.sdk[caller{guestOf(at), s.Region}], keyARN(s.Region, at, key)
	if s.Operation == "DescribeKey" {
		_, err = guest.DescribeKey(ctx, &kms.DescribeKeyInput{KeyId: name})
		return err
	}
	_, err = guest.Encrypt(ctx, &kms.EncryptInput{KeyId: name, Plaintext: []byte(s.Text)})
	return err
}

// uniquePolicy returns a policy that allows the key's account everything, and that no other step writes. It allows
// the guest's operations, denies them, or leaves them to grants.
func uniquePolicy(s Step, at *slot) string {
	const statement = `{"Sid":%q,"Effect":%q,"Principal":{"AWS":%q},"Action":%s,"Resource":"*"}`
	sid := strings.ReplaceAll(s.Text, " ", "")
	statements := fmt.Sprintf(statement, sid, "Allow", rootUser(s.Region, at.account), `"kms:*"`)
	if effect := []string{"Allow", "Deny", ""}[s.Pick%3]; effect != "" {
		guest := rootUser(s.Region, guestOf(at))
		statements += "," + fmt.Sprintf(statement, "guest", effect, guest, `["kms:DescribeKey","kms:Encrypt"]`)
	}
	return `{"Version":"2012-10-17","Statement":[` + statements + `]}`
}

// grants creates or removes a grant, or lists some.
func (c *client) grants(ctx context.Context, s Step, at *slot, key string) error {
	owner, guest := c.in(s.Region, at), c.sdk[caller{guestOf(at), s.Region}]
	guestUser := rootUser(s.Region, guestOf(at))
	switch s.Operation {
	case "CreateGrant":
		in := &kms.CreateGrantInput{
			KeyId:             &key,
			GranteePrincipal:  &guestUser,
			RetiringPrincipal: &guestUser,
			Operations:        []types.GrantOperation{types.GrantOperationDescribeKey, types.GrantOperationEncrypt},
		}
		out, err := owner.CreateGrant(ctx, in)
		if err == nil {
			at.addGrant(grant{key, *out.GrantId})
		}
		return err
	case "ListGrants":
		return readPages(s, func(limit *int32, marker *string) (*string, error) {
			out, err := owner.ListGrants(ctx, &kms.ListGrantsInput{KeyId: &key, Limit: limit, Marker: marker})
			return orZero(out).NextMarker, err
		})
	case "ListRetirableGrants":
		return readPages(s, func(limit *int32, marker *string) (*string, error) {
			in := &kms.ListRetirableGrantsInput{RetiringPrincipal: &guestUser, Limit: limit, Marker: marker}
			out, err := guest.ListRetirableGrants(ctx, in)
			return orZero(out).NextMarker, err
		})
	}
	g, ok := at.grant(s.Pick)
	if !ok {
		return nil
	}
	var err error
	if s.Operation == "RetireGrant" {
		_, err = guest.RetireGrant(ctx, &kms.RetireGrantInput{KeyId: keyARN(s.Region, at, g.key), GrantId: &g.id})
	} else {
		_, err = owner.RevokeGrant(ctx, &kms.RevokeGrantInput{KeyId: &g.key, GrantId: &g.id})
	}
	if err == nil && s.Pick%4 > 0 { // a few stay, so that some requests name a grant that is gone
		at.forgetGrant(g)
	}
	return err
}
