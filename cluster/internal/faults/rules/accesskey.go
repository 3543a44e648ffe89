package rules

import (
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/awsenv"
)

const (
	minSecretLen = 8  // in an identity file
	awsKeyIDLen  = 20 // AWS's secrets have 40 characters

	mask         = "****"
	unmaskedTail = 4 // as in `aws configure list`
)

// LoggedAccessKey returns the request's access key as a log may hold it. A client can swap its access key and its
// secret, so only the end remains of a value that neither is a key of the cluster nor looks like a key ID.
func (r *Request) LoggedAccessKey() string {
	key := r.AccessKey
	isKnown := r.Account != "" && !r.AnyKeyWorks
	if isKnown || looksLikeKeyID(key) {
		return key
	}
	return mask + key[len(key)-unmaskedTail:]
}

func looksLikeKeyID(key string) bool {
	if len(key) < minSecretLen || key == awsenv.HiddenAccessKey {
		return true
	}
	notUpperOrDigit := func(c rune) bool { return (c < 'A' || c > 'Z') && (c < '0' || c > '9') }
	return len(key) <= awsKeyIDLen && !strings.ContainsFunc(key, notUpperOrDigit)
}
