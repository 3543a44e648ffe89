package client

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/internal/errkind"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// defaultAccount is the AWS account ID used when none is given.
const defaultAccount = endpoint.DefaultAccount

// KeyName is a parsed key argument from the command line.
type KeyName struct {
	ID, Account, Region string // Account and Region are set only for an ARN or a resolved alias
}

// ParseKey parses a key ID or a key ARN.
func ParseKey(text string) (KeyName, error) {
	if a, err := arn.ParseKey(text); err == nil {
		return KeyName{ID: a.ID, Account: a.Account, Region: a.Region}, nil
	}
	if !arn.ValidKeyID(text) {
		return KeyName{}, fmt.Errorf("%w: %.80q is neither a key ID nor a key ARN", ErrUsage, text)
	}
	return KeyName{ID: text}, nil
}

// CheckKeyName returns ErrUsage unless text is syntactically valid for [Client.FindKey].
func CheckKeyName(text string) error {
	if _, err := arn.Parse(text); err != nil {
		return fmt.Errorf("%w: %.80q is not a key ID, key ARN, alias name (alias/...) or alias ARN", ErrUsage, text)
	}
	return nil
}

// FindKey resolves a key ID, key ARN, alias name or alias ARN to a key.
//
// Aliases are per Region, so an alias name is looked up in each of the given Regions (all, if
// empty), first under c.Account and then under the default account 000000000000. Regions that do not
// respond are skipped. It is an error if the alias refers to different keys in different Regions.
func (c *Client) FindKey(ctx context.Context, text string, regions []string) (KeyName, error) {
	if c.Account != "" {
		if key, err := c.findKeyIn(ctx, c.Account, text, regions); !errors.Is(err, errNoAlias) {
			return key, err
		}
	}
	return c.findKeyIn(ctx, defaultAccount, text, regions)
}

var errNoAlias = errors.New("there is no alias")

// findKeyIn resolves text to a key. It looks up an alias in the given Regions (all, if empty), which
// must agree on its target. Any other key name is only parsed.
func (c *Client) findKeyIn(ctx context.Context, account, text string, regions []string) (KeyName, error) {
	name, err := arn.Parse(text)
	if err != nil || !name.Form.IsAlias() {
		return ParseKey(text)
	}
	if name.Form == arn.AliasARN {
		regions = []string{name.Region}
	} else {
		name.Account = account
	}
	if len(regions) == 0 {
		regions = c.Layout.Names()
	}
	var found KeyName
	var where []string // the Regions that have the alias
	var lookupErr error
	for _, region := range regions {
		var out kmsapi.DescribeKeyResponse
		err := c.Call(ctx, region, name.Account, "DescribeKey", &kmsapi.DescribeKeyRequest{KeyId: &text}, &out)
		switch {
		case IsAPIError(err, kmsapi.NotFoundException):
			continue
		case err != nil:
			lookupErr = err
			continue
		}
		id := *out.KeyMetadata.KeyId
		if len(where) > 0 && id != found.ID {
			return KeyName{}, fmt.Errorf(
				"%w: %s is key %s in %s and key %s in %s: select a Region with --region, or use the key ID",
				ErrUsage, text, found.ID, strings.Join(where, ", "), id, region,
			)
		}
		found = KeyName{ID: id, Account: name.Account}
		where = append(where, region)
	}
	switch {
	case len(where) == 0 && lookupErr != nil:
		return KeyName{}, fmt.Errorf("%w: cannot resolve %s in any Region: %w", ErrUnknown, text, lookupErr)
	case len(where) == 0:
		return KeyName{}, errkind.NotFound.Errorf("%w %s in %s", errNoAlias, text, strings.Join(regions, ", "))
	case lookupErr != nil:
		c.Note("%s was resolved only in %s, because another Region failed: %v",
			text, strings.Join(where, ", "), lookupErr)
	}
	if len(where) == 1 {
		found.Region = where[0]
	}
	return found, nil
}
