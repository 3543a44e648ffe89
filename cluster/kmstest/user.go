package kmstest

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"github.com/aws/smithy-go"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
)

// User is an AWS SDK KMS client for one Region, extended with test helpers.
type User struct {
	*kms.Client
	T testing.TB
}

// At returns a client for the endpoint at address (host:port), with the SDK's default retry policy.
// If h is nil, it uses the SDK's default HTTP client.
func At(t testing.TB, h kms.HTTPClient, region, address string) User {
	o := kms.Options{
		Region:       region,
		BaseEndpoint: aws.String("http://" + address),
		Credentials:  credentials.NewStaticCredentialsProvider("test", "test", ""),
	}
	if h != nil {
		o.HTTPClient = h
	}
	return User{kms.New(o), t}
}

// Trying returns a copy of the client that makes at most the given number of attempts per request,
// with backoff capped at one second. Retries share one SDK invocation ID.
func (u User) Trying(attempts int) User {
	return u.With(func(o *kms.Options) {
		o.Retryer = retry.NewStandard(func(o *retry.StandardOptions) {
			o.MaxAttempts = attempts
			o.MaxBackoff = time.Second
			o.RateLimiter = ratelimit.None // the SDK's retry token bucket would run out during a leader election
		})
	})
}

// As returns a copy of the client that signs with a different access key.
func (u User) As(id, secret string) User {
	return u.With(func(o *kms.Options) { o.Credentials = credentials.NewStaticCredentialsProvider(id, secret, "") })
}

// With returns a copy of the client with its SDK options modified by change.
func (u User) With(change func(*kms.Options)) User {
	o := u.Options()
	change(&o)
	return User{kms.New(o), u.T}
}

// Make creates a symmetric key and returns its ID.
func (u User) Make(multiRegion bool) string {
	u.T.Helper()
	defer u.beginSetup()()
	out, err := u.CreateKey(u.T.Context(), &kms.CreateKeyInput{
		MultiRegion: &multiRegion,
		Description: aws.String(testkit.Unique(u.T.Name())),
	})
	OK(u.T, err)
	return *out.KeyMetadata.KeyId
}

// Describe calls DescribeKey for a key ID, ARN or alias.
func (u User) Describe(key string) (*types.KeyMetadata, error) {
	defer u.beginSetup()()
	out, err := u.DescribeKey(u.T.Context(), &kms.DescribeKeyInput{KeyId: &key})
	if err != nil {
		return nil, err
	}
	return out.KeyMetadata, nil
}

// Await waits until a key is in the wanted state and returns its metadata.
func (u User) Await(key string, want types.KeyState) (m *types.KeyMetadata) {
	u.T.Helper()
	Eventually(u.T, fmt.Sprintf("%s in %s is %s", key, u.Options().Region, want), func() (err error) {
		m, err = u.Describe(key)
		if err == nil && m.KeyState != want {
			err = fmt.Errorf("key state is %s", m.KeyState)
		}
		return err
	})
	return m
}

// Replicate replicates a multi-Region key to the Region that the other client uses, and waits until
// the replica is enabled.
func (u User) Replicate(key string, to User) {
	u.T.Helper()
	defer u.beginSetup()()
	out, err := u.ReplicateKey(u.T.Context(), &kms.ReplicateKeyInput{
		KeyId:         &key,
		ReplicaRegion: aws.String(to.Options().Region),
	})
	OK(u.T, err)
	if s := out.ReplicaKeyMetadata.KeyState; s != types.KeyStateCreating {
		u.T.Errorf("ReplicateKey returned key state %s, want Creating", s)
	}
	to.Await(key, types.KeyStateEnabled)
}

// Promote makes the replica in the other client's Region the primary key, and waits until both
// Regions report the new primary.
func (u User) Promote(key string, to User) {
	u.T.Helper()
	defer u.beginSetup()()
	region := to.Options().Region
	// Retry until the primary learns that the replica is enabled.
	in := &kms.UpdatePrimaryRegionInput{KeyId: &key, PrimaryRegion: &region}
	Eventually(u.T, u.Options().Region+" accepts UpdatePrimaryRegion", func() error {
		_, err := u.UpdatePrimaryRegion(u.T.Context(), in)
		return err
	})
	Eventually(u.T, "the primary is in "+region, func() error {
		for _, member := range []User{u, to} {
			m, err := member.Describe(key)
			if err != nil {
				return err
			}
			primary := *m.MultiRegionConfiguration.PrimaryKey.Region
			if m.KeyState != types.KeyStateEnabled || primary != region {
				return fmt.Errorf("%s reports primary Region %s and key state %s",
					member.Options().Region, primary, m.KeyState)
			}
		}
		return nil
	})
}

// Seal encrypts text under a key and returns the ciphertext.
func (u User) Seal(key, text string) []byte {
	u.T.Helper()
	defer u.beginSetup()()
	out, err := u.Encrypt(u.T.Context(), &kms.EncryptInput{KeyId: &key, Plaintext: []byte(text)})
	OK(u.T, err)
	return out.CiphertextBlob
}

// Opens fails the test unless the ciphertext blob decrypts to text.
func (u User) Opens(blob []byte, text string) {
	u.T.Helper()
	defer u.beginSetup()()
	out, err := u.Decrypt(u.T.Context(), &kms.DecryptInput{CiphertextBlob: blob})
	if err != nil {
		u.T.Fatalf("decrypt in %s: %v", u.Options().Region, err)
	}
	if string(out.Plaintext) != text {
		u.T.Errorf("Decrypt in %s returned %q, want %q", u.Options().Region, out.Plaintext, text)
	}
}

// Keys returns the description of every key in the account and Region, by key ID.
func (u User) Keys() map[string]string {
	u.T.Helper()
	defer u.beginSetup()()
	return testkit.Keys(u)
}

// Code returns the AWS API error code in err, or "" if err is not an API error.
func Code(err error) string {
	if apiErr, ok := errors.AsType[smithy.APIError](err); ok {
		return apiErr.ErrorCode()
	}
	return ""
}

// Refused fails the test unless err is an API error with one of the given codes.
func Refused(t testing.TB, err error, codes ...string) {
	t.Helper()
	if got := Code(err); !slices.Contains(codes, got) {
		t.Errorf("got error code %q (%v), want one of %q", got, err, codes)
	}
}

// OK stops the test with t.Fatal if err is not nil.
func OK(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Eventually polls a condition until it returns nil. After five minutes it fails the test with the
// condition's last error.
func Eventually(t testing.TB, what string, condition func() error) {
	t.Helper()
	testkit.Eventually(t, what, condition)
}
