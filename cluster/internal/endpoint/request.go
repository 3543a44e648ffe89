package endpoint

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/meridian-kms/meridian/region/api/awsjson"
)

// This file signs KMS requests and paces their retries.

// DefaultAccount is the AWS account ID used when none is given.
const DefaultAccount = "000000000000"

// DevelopmentKey returns the development credentials for an account's root principal. The access
// key ID is the account ID, or "test" for the default account.
func DevelopmentKey(account string) aws.Credentials {
	if account == "" || account == DefaultAccount {
		account = "test"
	}
	return aws.Credentials{AccessKeyID: account, SecretAccessKey: "test"}
}

// NewSigned builds a SigV4-signed KMS request for region, addressed to addr. The headers are
// alternating names and values.
func NewSigned(
	ctx context.Context, addr, region, operation string, input []byte, key aws.Credentials, headers ...string,
) (*http.Request, error) {
	r, err := awsjson.NewRequest(ctx, addr, operation, input, headers...)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(input)
	return r, v4.NewSigner().SignHTTP(ctx, key, r, hex.EncodeToString(sum[:]), "kms", region, time.Now())
}
