package chaos

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"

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
	return kms.New(kms.Options{
		Region: c.Region, BaseEndpoint: aws.String("http://" + f.address(c.Region, number)),
		Credentials: credentials.NewStaticCredentialsProvider("test", "test", ""),
		HTTPClient:  f.http,
		APIOptions:  []func(*middleware.Stack) error{f.rec.Middleware(c)},
	})
}

// client sends the requests that a Script generates.
type client struct {
	byRegion map[string]*kms.Client // by Region name
	keys     *keyPool
}

func (f *clientFactory) newClient(name, level string, number int, r *keyPool) *client {
	c := &client{byRegion: map[string]*kms.Client{}, keys: r}
	for _, region := range f.file.Names() {
		c.byRegion[region] = f.client(history.Client{Name: name, Region: region, Level: level}, number)
	}
	return c
}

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
		at.setKey(c.createKey(ctx, s.Class, s.Region, s.Text))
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

// call sends the KMS request that a step describes.
func (c *client) call(ctx context.Context, s Step, at *slot, key, primary string) error {
	k := c.byRegion[s.Region]
	switch s.Operation {
	case "DescribeKey":
		return c.describe(ctx, s, at, key)
	case "Encrypt", "Decrypt", "GenerateDataKey":
		return cryptoOp(ctx, k, s, at, key)
	case "CreateAlias", "UpdateAlias", "DeleteAlias", "ListAliases":
		return alias(ctx, k, s, key)
	case "CreateGrant", "RevokeGrant", "ListGrants":
		return grants(ctx, k, s, at, key)
	case "UpdatePrimaryRegion", "ReplicateKey":
		return c.changeTopology(ctx, s, key, primary)
	case "RotateKeyOnDemand":
		if s.Class == Mobile {
			k = c.byRegion[primary]
		}
		_, err := k.RotateKeyOnDemand(ctx, &kms.RotateKeyOnDemandInput{KeyId: &key})
		return err
	case "ScheduleKeyDeletion":
		if s.Class == Churn && s.Region == primary {
			return nil // delete only replicas, never the primary
		}
		_, err := k.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: &key, PendingWindowInDays: aws.Int32(7)})
		return err
	}
	return manage(ctx, k, s, key)
}

func (c *client) describe(ctx context.Context, s Step, at *slot, key string) error {
	name := key
	if s.Alias != "" {
		name = s.Alias
	}
	out, err := c.byRegion[s.Region].DescribeKey(ctx, &kms.DescribeKeyInput{KeyId: &name})
	if err == nil {
		at.observePrimary(out.KeyMetadata)
	}
	return err
}

// cryptoOp sends an Encrypt, GenerateDataKey or Decrypt request and saves any new ciphertext in the
// key's slot, for later Decrypt requests.
func cryptoOp(ctx context.Context, k *kms.Client, s Step, at *slot, key string) error {
	var blob []byte
	switch s.Operation {
	case "Encrypt":
		out, err := k.Encrypt(ctx, &kms.EncryptInput{KeyId: &key, Plaintext: []byte(s.Text)})
		if err != nil {
			return err
		}
		blob = out.CiphertextBlob
	case "GenerateDataKey":
		out, err := k.GenerateDataKey(ctx, &kms.GenerateDataKeyInput{KeyId: &key, KeySpec: types.DataKeySpecAes256})
		if err != nil {
			return err
		}
		blob = out.CiphertextBlob
	default:
		in := &kms.DecryptInput{CiphertextBlob: at.blob(s.Pick)}
		if in.CiphertextBlob == nil {
			return nil
		}
		_, err := k.Decrypt(ctx, in)
		return err
	}
	at.addCiphertext(key, blob)
	return nil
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
		_, err = k.ListAliases(ctx, &kms.ListAliasesInput{Limit: aws.Int32(100)})
	}
	return err
}

func grants(ctx context.Context, k *kms.Client, s Step, at *slot, key string) error {
	switch s.Operation {
	case "CreateGrant":
		out, err := k.CreateGrant(ctx, &kms.CreateGrantInput{
			KeyId: &key, GranteePrincipal: aws.String("arn:aws:iam::000000000000:role/chaos"),
			Operations: []types.GrantOperation{types.GrantOperationDecrypt},
		})
		if err == nil {
			at.addGrant(grant{key, *out.GrantId})
		}
		return err
	case "RevokeGrant":
		g, ok := at.grant(s.Pick)
		if !ok {
			return nil
		}
		_, err := k.RevokeGrant(ctx, &kms.RevokeGrantInput{KeyId: &g.key, GrantId: &g.id})
		return err
	}
	_, err := k.ListGrants(ctx, &kms.ListGrantsInput{KeyId: &key, Limit: aws.Int32(100)})
	return err
}

// changeTopology sends ReplicateKey or UpdatePrimaryRegion to the key's last known primary Region.
func (c *client) changeTopology(ctx context.Context, s Step, key, primary string) (err error) {
	to := s.Other
	if to == primary {
		to = s.Region
	}
	if to == "" || to == primary {
		return nil
	}
	k := c.byRegion[primary]
	if s.Operation == "ReplicateKey" {
		_, err = k.ReplicateKey(ctx, &kms.ReplicateKeyInput{KeyId: &key, ReplicaRegion: &to})
		return err
	}
	_, err = k.UpdatePrimaryRegion(ctx, &kms.UpdatePrimaryRegionInput{KeyId: &key, PrimaryRegion: &to})
	return err
}

func manage(ctx context.Context, k *kms.Client, s Step, key string) (err error) {
	switch s.Operation {
	case "UpdateKeyDescription":
		_, err = k.UpdateKeyDescription(ctx, &kms.UpdateKeyDescriptionInput{KeyId: &key, Description: &s.Text})
	case "EnableKey":
		_, err = k.EnableKey(ctx, &kms.EnableKeyInput{KeyId: &key})
	case "DisableKey":
		_, err = k.DisableKey(ctx, &kms.DisableKeyInput{KeyId: &key})
	case "CancelKeyDeletion":
		_, err = k.CancelKeyDeletion(ctx, &kms.CancelKeyDeletionInput{KeyId: &key})
	}
	return err
}

// createKey creates a key for the given workload class. For the class Mobile, whose primary moves,
// it also replicates the key to every Region. It returns an empty ID if CreateKey failed or its
// outcome is unknown.
func (c *client) createKey(ctx context.Context, class Class, region, text string) (key, primary string) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	out, err := c.byRegion[region].CreateKey(ctx, &kms.CreateKeyInput{Description: &text, MultiRegion: aws.Bool(class == Mobile || class == Churn)})
	if err != nil {
		return "", ""
	}
	key = *out.KeyMetadata.KeyId
	for _, to := range slices.Sorted(maps.Keys(c.byRegion)) {
		if class == Mobile && to != region {
			_, _ = c.byRegion[region].ReplicateKey(ctx, &kms.ReplicateKeyInput{KeyId: &key, ReplicaRegion: &to})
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
