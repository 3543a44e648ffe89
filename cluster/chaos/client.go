package chaos

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/network"
)

// callTimeout limits one request, including SDK retries.
const callTimeout = 15 * time.Second

// clientFactory creates AWS SDK clients that use the SDK's default retries and record their
// requests in the history.
type clientFactory struct {
	file *layout.Cluster
	rec  *history.Recorder
	http *http.Client

	attempts attemptLog
}

func newClientFactory(file *layout.Cluster, over network.Network, rec *history.Recorder) *clientFactory {
	transport := network.HTTP(over)
	transport.MaxIdleConnsPerHost, transport.IdleConnTimeout = 32, 10*time.Second
	return &clientFactory{file: file, rec: rec, http: &http.Client{Transport: transport}}
}

// address returns the endpoint that the numbered client uses for a Region. Odd-numbered clients
// connect directly to a node, because the gateway would route around partitioned nodes.
func (f *clientFactory) address(region string, number int) string {
	r, _ := f.file.Region(region)
	here := r.LocalNodes()
	if number%2 == 0 || len(here) == 0 {
		return f.file.Addr(f.file.Port)
	}
	n, _ := f.file.Node(here[number/2%len(here)])
	return n.KMS
}

func (f *clientFactory) client(c history.Client, number int) *kms.Client {
	c.DefaultLevel = f.file.Consistency
	return kms.New(kms.Options{
		Region:       c.Region,
		BaseEndpoint: aws.String("http://" + f.address(c.Region, number)),
		Credentials:  credentials.NewStaticCredentialsProvider(cmp.Or(c.Account, "test"), "test", ""),
		HTTPClient:   loggingClient{name: c.Name, next: f.http, rec: f.rec, log: &f.attempts},
		APIOptions:   []func(*middleware.Stack) error{f.rec.Middleware(c), labelInvocations},
	})
}

// LoadPrefix starts the invocation ID of every request of the workload, so that the gateway's request
// log tells them from those of other programs. The ID must remain a UUID, or Regions do not recognize
// retries.
const LoadPrefix = "10ad10ad-"

func labelInvocations(stack *middleware.Stack) error {
	const header = "Amz-Sdk-Invocation-Id"
	label := func(ctx context.Context, in middleware.BuildInput, next middleware.BuildHandler) (
		middleware.BuildOutput, middleware.Metadata, error,
	) {
		if r, ok := in.Request.(*smithyhttp.Request); ok {
			_, rest, _ := strings.Cut(r.Header.Get(header), "-")
			r.Header.Set(header, LoadPrefix+rest)
		}
		return next.HandleBuild(ctx, in)
	}
	return stack.Build.Add(middleware.BuildMiddlewareFunc("MeridianLoad", label), middleware.After)
}

// client sends the requests that a Script generates.
type client struct {
	sdk     map[caller]*kms.Client
	regions []string // sorted
	keys    *keyPool
}

type caller struct{ account, region string }

func (f *clientFactory) newClient(name, level string, number int, r *keyPool) *client {
	c := &client{sdk: map[caller]*kms.Client{}, regions: slices.Sorted(slices.Values(f.file.Names())), keys: r}
	for _, region := range c.regions {
		for _, account := range []string{"", secondAccount} {
			as := history.Client{Name: name, Region: region, Level: level, Account: account}
			c.sdk[caller{account, region}] = f.client(as, number)
		}
	}
	return c
}

// in returns the SDK client with which the owner of a slot's key calls a Region.
func (c *client) in(region string, at *slot) *kms.Client { return c.sdk[caller{at.account, region}] }

// work executes script steps until ctx is done. It lets the request in flight complete.
func (c *client) work(ctx context.Context, script *Script) {
	for ctx.Err() == nil {
		s := script.Next()
		c.step(context.WithoutCancel(ctx), s)
		sleep(ctx, s.Pause)
	}
}

// step sends one request, or replaces the request's target key if that key is due for renewal. The
// history recorder captures the response.
func (c *client) step(ctx context.Context, s Step) {
	at := c.keys.at(s)
	key, primary, renew := at.use()
	if renew {
		at.setKey(c.createKey(ctx, at, s.Region, s.Text))
		return
	}
	if key == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := c.call(ctx, s, at, key, primary)
	if errorCode(err) == "NotFoundException" && s.Class == Doomed {
		at.markDeleted(key)
	}
}

// call sends the KMS request that a step describes, for the key with the given ID. Changes to a key's
// replicas, primary or rotation go to primary, its last known primary Region, and other requests to
// s.Region. at is the key's slot in the workload, which holds its account and the results that later
// requests use.
func (c *client) call(ctx context.Context, s Step, at *slot, key, primary string) error {
	sdk := c.in(s.Region, at) // the SDK client for that Region and the key's account
	if s.Guest {
		return c.callAsGuest(ctx, s, at, key)
	}
	switch s.Operation {
	case "DescribeKey":
		return c.describe(ctx, s, at, key)
	case "Encrypt", "Decrypt", "ReEncrypt", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext",
		"GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext":
		return cryptoOp(ctx, sdk, s, at, key)
	case "CreateAlias", "UpdateAlias", "DeleteAlias", "ListAliases":
		return alias(ctx, sdk, s, key)
	case "CreateGrant", "RevokeGrant", "RetireGrant", "ListGrants", "ListRetirableGrants":
		return c.grants(ctx, s, at, key)
	case "UpdatePrimaryRegion", "ReplicateKey":
		return changeTopology(ctx, c.in(primary, at), s, key, primary)
	case "RotateKeyOnDemand", "EnableKeyRotation", "DisableKeyRotation":
		return changeRotation(ctx, c.in(primary, at), s, key)
	case "Sign", "Verify":
		return sign(ctx, sdk, s, at, key)
	case "GenerateMac", "VerifyMac":
		return authenticate(ctx, sdk, s, at, key)
	case "Encapsulate", "Decapsulate":
		return encapsulate(ctx, sdk, s, at, key)
	case "GetPublicKey", "DeriveSharedSecret":
		return agree(ctx, sdk, s, at, key)
	case "ImportKeyMaterial":
		return importMaterial(ctx, sdk, s.Region, at, key)
	case "ScheduleKeyDeletion":
		if s.Class == Churn && s.Region == primary {
			return nil // a Churn key tests creating and deleting replicas, so its primary must stay
		}
		in := &kms.ScheduleKeyDeletionInput{KeyId: &key, PendingWindowInDays: aws.Int32(7)} // the minimum
		_, err := sdk.ScheduleKeyDeletion(ctx, in)
		return err
	}
	return manage(ctx, sdk, s, at, key)
}

func (c *client) describe(ctx context.Context, s Step, at *slot, key string) error {
	name := key
	if s.Alias != "" {
		name = s.Alias
	}
	out, err := c.in(s.Region, at).DescribeKey(ctx, &kms.DescribeKeyInput{KeyId: &name})
	if err == nil {
		at.observePrimary(out.KeyMetadata)
	}
	return err
}

func alias(ctx context.Context, k *kms.Client, s Step, key string) (err error) {
	switch s.Operation {
	case "CreateAlias":
		_, err = k.CreateAlias(ctx, &kms.CreateAliasInput{AliasName: &s.Alias, TargetKeyId: &key})
	case "UpdateAlias":
		_, err = k.UpdateAlias(ctx, &kms.UpdateAliasInput{AliasName: &s.Alias, TargetKeyId: &key})
	case "DeleteAlias":
		_, err = k.DeleteAlias(ctx, &kms.DeleteAliasInput{AliasName: &s.Alias})
	default:
		err = readPages(s, func(limit *int32, marker *string) (*string, error) {
			out, err := k.ListAliases(ctx, &kms.ListAliasesInput{Limit: limit, Marker: marker})
			return orZero(out).NextMarker, err
		})
	}
	return err
}

// maxPages limits the requests for one list, which is long in a cluster that has other keys.
const maxPages = 5

// readPages reads a list with large pages or, for every other step, with pages of a few items. page returns the
// marker of the next page, if there is one.
func readPages(s Step, page func(limit *int32, marker *string) (next *string, err error)) (err error) {
	limit := []int32{100, 2, 100, 5}[s.Pick%4]
	var marker *string
	for range maxPages {
		marker, err = page(&limit, marker)
		if err != nil || marker == nil {
			break
		}
	}
	return err
}

// changeTopology sends ReplicateKey or UpdatePrimaryRegion to the key's last known primary Region.
func changeTopology(ctx context.Context, k *kms.Client, s Step, key, primary string) (err error) {
	to := s.Other
	if to == primary {
		to = s.Region
	}
	if to == "" || to == primary {
		return nil
	}
	if s.Operation == "ReplicateKey" {
		_, err = k.ReplicateKey(ctx, &kms.ReplicateKeyInput{KeyId: &key, ReplicaRegion: &to})
		return err
	}
	_, err = k.UpdatePrimaryRegion(ctx, &kms.UpdatePrimaryRegionInput{KeyId: &key, PrimaryRegion: &to})
	return err
}

// createKey creates a key in region for a slot of the workload's key pool, and returns its ID and
// primary Region. Both are empty if CreateKey failed or its outcome is unknown. Importing its material
// and replicating it are best effort, because faults may be active.
func (c *client) createKey(ctx context.Context, at *slot, region, description string) (key, primary string) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	in := &kms.CreateKeyInput{Description: &description, MultiRegion: aws.Bool(at.class.multiRegion())}
	switch at.class {
	case Signing:
		in.KeySpec = types.KeySpecEccNistP256
		in.KeyUsage = types.KeyUsageTypeSignVerify
	case macKeys:
		in.KeySpec = types.KeySpecHmac256
		in.KeyUsage = types.KeyUsageTypeGenerateVerifyMac
	case agreementKeys:
		in.KeySpec = types.KeySpecEccNistP256
		in.KeyUsage = types.KeyUsageTypeKeyAgreement
	case kemKeys:
		in.KeySpec = types.KeySpecMlKem768
		in.KeyUsage = types.KeyUsageTypeEncapsulateDecapsulate
	case Imported:
		in.Origin = types.OriginTypeExternal
	}
	sdk := c.in(region, at)
	out, err := sdk.CreateKey(ctx, in)
	if err != nil {
		return "", ""
	}
	key = *out.KeyMetadata.KeyId
	if at.class == Imported { // only a usable key can be replicated
		_ = importMaterial(ctx, sdk, region, at, key)
	}
	// The workload itself creates and deletes the replicas of Churn keys.
	replicateEverywhere := at.class.multiRegion() && at.class != Churn
	for _, to := range c.regions {
		if replicateEverywhere && to != region {
			_, _ = sdk.ReplicateKey(ctx, &kms.ReplicateKeyInput{KeyId: &key, ReplicaRegion: &to})
		}
	}
	return key, region
}

// errorCode returns the code of an AWS API error, or "" for any other error.
func errorCode(err error) string {
	var fault smithy.APIError
	if errors.As(err, &fault) {
		return fault.ErrorCode()
	}
	return ""
}

// sleep waits until d has elapsed or ctx is done.
func sleep(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
