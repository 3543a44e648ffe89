package sigv4

import (
	"time"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// The well-known development credentials, which identify the root user of DevelopmentAccount.
const (
	DevelopmentAccessKeyID = "test"
	DevelopmentSecret      = "test"
	DevelopmentAccount     = "000000000000"
)

// Development returns a credential lookup for local development. The access key "test" is the root
// user of account 000000000000, and any 12-digit access key ID is the root user of that account.
// The secret is public, so these credentials are safe only on loopback.
func Development(partition string) func(accessKeyID, token string, now time.Time) (Credential, error) {
	return func(accessKeyID, token string, _ time.Time) (Credential, error) {
		account, ok := DevelopmentAccountOf(accessKeyID)
		if !ok || token != "" {
			return Credential{}, ErrUnknown
		}
		return Credential{
			Secret: DevelopmentSecret,
			Principal: kmsapi.Principal{
				Account:     account,
				ARN:         "arn:" + partition + ":iam::" + account + ":root",
				AccessKeyID: accessKeyID,
			},
		}, nil
	}
}

// DevelopmentAccountOf returns the account that a development access key belongs to, or "" and false
// for any other key.
func DevelopmentAccountOf(accessKeyID string) (account string, ok bool) {
	if accessKeyID == DevelopmentAccessKeyID {
		return DevelopmentAccount, true
	}
	if arn.ValidAccount(accessKeyID) {
		return accessKeyID, true
	}
	return "", false
}
