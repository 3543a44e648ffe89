package explore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/internal/cachetest"
)

// TestMain runs one of the programs under test if the arguments are "program NAME".
func TestMain(m *testing.M) {
	if len(os.Args) < 3 || os.Args[1] != "program" {
		cachetest.Main(m)
	}
	if err := runProgram(context.Background(), os.Args[2], os.Args[3:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func program(args ...string) []string { return append([]string{os.Args[0], "program"}, args...) }

// newClient returns a client for the server of the current run. It retries without backoff.
func newClient(region, account string) *kms.Client {
	return kms.New(kms.Options{
		Region: region, BaseEndpoint: new(os.Getenv("AWS_ENDPOINT_URL")),
		Credentials: credentials.NewStaticCredentialsProvider(account, "test", ""),
		Retryer:     retry.AddWithMaxBackoffDelay(retry.NewStandard(), 1),
	})
}

func isError[T error](err error) bool {
	_, ok := errors.AsType[T](err)
	return ok
}

func runProgram(ctx context.Context, name string, args []string) error {
	east, west := newClient("us-east-1", "test"), newClient("eu-west-1", "test")
	if run, ok := pairs[name]; ok {
		return pair{ctx, east, west, slices.Contains(args, "fixed")}.run(run)
	}
	switch name {
	case "provision":
		return provision(ctx, east, false)
	case "provision-carefully":
		return provision(ctx, east, true)
	case "grant": // in a new account on every run, like a test fixture
		c := newClient("us-east-1", fmt.Sprintf("%012d", os.Getpid()))
		key, err := c.CreateKey(ctx, &kms.CreateKeyInput{Description: new(fmt.Sprint("key of process ", os.Getpid()))})
		if err == nil {
			_, err = c.CreateGrant(ctx, &kms.CreateGrantInput{
				KeyId: key.KeyMetadata.KeyId, GranteePrincipal: new("arn:aws:iam::111122223333:root"), Operations: []types.GrantOperation{"Encrypt"},
			})
		}
		return err
	case "describe":
		_, err := east.DescribeKey(ctx, &kms.DescribeKeyInput{KeyId: &args[0]})
		return err
	case "describe-persistently": // ignores AWS_MAX_ATTEMPTS and makes 25 attempts, like Terraform
		_, err := east.DescribeKey(ctx, &kms.DescribeKeyInput{KeyId: &args[0]}, func(o *kms.Options) { o.RetryMaxAttempts = 25 })
		return err
	case "refresh-ignoring-errors":
		_, _ = east.DescribeKey(ctx, &kms.DescribeKeyInput{KeyId: &args[0]}, func(o *kms.Options) {
			o.APIOptions = append(o.APIOptions, middleware.AddUserAgentKeyValue("terraform-provider-aws", "6.46.0"))
		})
		return nil
	case "delete-ignoring-errors":
		_, _ = east.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: &args[0]})
		return nil
	case "poll-replica": // gives up after three polls
		if _, err := east.ReplicateKey(ctx, &kms.ReplicateKeyInput{KeyId: &args[0], ReplicaRegion: new("eu-west-1")}); err != nil {
			return err
		}
		for range 3 {
			if out, err := west.DescribeKey(ctx, &kms.DescribeKeyInput{KeyId: &args[0]}); err == nil && out.KeyMetadata.Enabled {
				return nil
			}
		}
		return errors.New("the replica is not ready")
	case "leave-echo":
		return leaveEcho(args[0], args[1])
	}
	return fmt.Errorf("unknown program %s", strings.Join(append([]string{name}, args...), " "))
}

// provision creates a key with an alias unless the alias exists, and uses it. Unless careful is
// set, it has the defects of `cosign generate-key-pair`.
func provision(ctx context.Context, c *kms.Client, careful bool) error {
	alias := aws.String("alias/release")
	untilFound := func(call func() error) error {
		err := call()
		for i := 0; careful && i < 2*minStalePolls && isError[*types.NotFoundException](err); i++ {
			err = call()
		}
		return err
	}
	use := func(key *string) error {
		_, err := c.Encrypt(ctx, &kms.EncryptInput{KeyId: key, Plaintext: []byte("secret plaintext")})
		return err
	}
	if err := use(alias); !isError[*types.NotFoundException](err) {
		return err
	}
	created, err := c.CreateKey(ctx, &kms.CreateKeyInput{})
	if err != nil {
		return err
	}
	key := created.KeyMetadata.KeyId
	err = untilFound(func() error {
		_, err := c.CreateAlias(ctx, &kms.CreateAliasInput{AliasName: alias, TargetKeyId: key})
		return err
	})
	switch {
	case err == nil:
		return untilFound(func() error { return use(alias) })
	case careful && isError[*types.AlreadyExistsException](err):
		return untilFound(func() error {
			winner, err := c.DescribeKey(ctx, &kms.DescribeKeyInput{KeyId: alias})
			if err == nil && *winner.KeyMetadata.KeyId != *key {
				_, err = c.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: key})
			}
			return err
		})
	case careful:
		_, _ = c.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: key})
	}
	return err
}
