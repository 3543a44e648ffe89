package kmstest_test

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// wantAdded checks which Regions run in addition to the three default ones.
func wantAdded(t *testing.T, service *kmstest.KMS, want ...string) {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get(service.URL + "/_meridian/")
	kmstest.OK(t, err)
	defer resp.Body.Close()
	var overview gateway.Overview
	kmstest.OK(t, json.NewDecoder(resp.Body).Decode(&overview))
	var got []string
	for _, r := range overview.Regions[3:] {
		got = append(got, r.Region)
	}
	if !slices.Equal(got, want) {
		t.Errorf("on-demand Regions = %v, want %v", got, want)
	}
}

func TestRegionsStartOnDemand(t *testing.T) {
	sizetest.Slow(t)
	service := kmstest.Start(t)
	service.AdvanceClock(48 * time.Hour)

	// Concurrent first requests share one Region, which starts at the advanced time.
	oregon := service.In("us-west-2").Trying(1)
	var requests sync.WaitGroup
	for range 4 {
		requests.Go(func() {
			out, err := oregon.CreateKey(t.Context(), &kms.CreateKeyInput{})
			if err != nil {
				t.Error(err)
			} else if age := time.Until(*out.KeyMetadata.CreationDate); age < 24*time.Hour {
				t.Errorf("the key was created %v from now, want two days", age)
			}
		})
	}
	requests.Wait()

	key := oregon.Make(true)
	_, err := oregon.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: &key, ReplicaRegion: aws.String("eu-west-2")})
	kmstest.OK(t, err)
	wantAdded(t, service, "us-west-2", "eu-west-2")
	service.In("eu-west-2").Await(key, types.KeyStateEnabled)
	service.In("eu-west-2").Opens(oregon.Seal(key, "a book"), "a book")

	_, err = sts.NewFromConfig(service.Config("sa-east-1")).GetCallerIdentity(t.Context(), nil)
	kmstest.OK(t, err)
	service.Partition("us-west-2", "eu-north-1")
	wantAdded(t, service, "us-west-2", "eu-west-2", "sa-east-1", "eu-north-1")

	service.Reset()
	wantAdded(t, service)
	if keys := oregon.Keys(); len(keys) > 0 {
		t.Errorf("keys after a reset: %v", keys)
	}
	east := service.In("us-east-1")
	east.Replicate(east.Make(true), oregon)
}

func TestRejectedRequestsStartNoRegion(t *testing.T) {
	service := kmstest.Start(t)
	key := service.In("us-east-1").Make(true)
	replicate := func(u kmstest.User, to string) error {
		_, err := u.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: &key, ReplicaRegion: &to})
		return err
	}
	_, err := service.In("us-west-2").As("test", "wrong").Describe(key)
	kmstest.Refused(t, err, "InvalidSignatureException")
	_, err = service.In("us-west-2").As("unknown", "test").Describe(key)
	kmstest.Refused(t, err, "UnrecognizedClientException")
	_, err = service.In("us-west-9").Describe(key)
	kmstest.Refused(t, err, "InvalidSignatureException")
	kmstest.Refused(t, replicate(service.In("us-east-1").As("test", "wrong"), "us-west-2"), "InvalidSignatureException")
	kmstest.Refused(t, replicate(service.In("us-east-1"), "us-west-9"), "ValidationException")

	config := service.Config("us-west-2")
	config.Credentials = credentials.NewStaticCredentialsProvider("test", "wrong", "")
	_, err = sts.NewFromConfig(config).GetCallerIdentity(t.Context(), nil)
	kmstest.Refused(t, err, "SignatureDoesNotMatch")
	wantAdded(t, service)
}

func TestExplicitRegionsAreTheOnlyOnes(t *testing.T) {
	service := kmstest.Start(t, kmstest.Regions("us-east-1"))
	_, err := service.In("us-west-2").Describe("alias/orders")
	kmstest.Refused(t, err, "InvalidSignatureException")
}

func TestSeedFileStartsRegions(t *testing.T) {
	sizetest.Slow(t)
	const key = "mrk-0123456789abcdef0123456789abcdef"
	path := filepath.Join(t.TempDir(), "keys.yaml")
	kmstest.OK(t, os.WriteFile(path, []byte("keys:\n  - keyId: "+key+"\n    region: us-west-2\n    replicas: [{region: eu-west-2}]\n"), 0o600))
	service := kmstest.Start(t, kmstest.SeedFile(path))
	for range 2 {
		wantAdded(t, service, "us-west-2", "eu-west-2")
		service.In("eu-west-2").Opens(service.In("us-west-2").Seal(key, "a book"), "a book")
		service.Reset()
	}
}

// TestRegionsAreIndependent uses a Region for the first time right after others have stopped, while
// the gateway may still believe that they are ready.
func TestRegionsAreIndependent(t *testing.T) {
	sizetest.Slow(t)
	service := kmstest.Start(t)
	service.StopRegion("us-east-1")
	// An unsigned request names no Region, and any that is up can serve it.
	_, err := sts.NewFromConfig(service.Config("eu-west-1")).AssumeRoleWithWebIdentity(t.Context(),
		&sts.AssumeRoleWithWebIdentityInput{RoleArn: aws.String("role"), RoleSessionName: aws.String("a"), WebIdentityToken: aws.String("a")},
		func(o *sts.Options) { o.RetryMaxAttempts = 1 })
	kmstest.Refused(t, err, "InvalidIdentityToken")
	_, err = service.In("us-west-1").As("test", "wrong").Describe("alias/orders")
	kmstest.Refused(t, err, "InvalidSignatureException")
	service.In("us-west-2").Trying(1).Make(false)

	for _, region := range []string{"eu-west-1", "ap-southeast-2", "us-west-2"} {
		service.StopRegion(region)
	}
	service.In("us-east-2").Trying(1).Make(false)
	wantAdded(t, service, "us-west-2", "us-east-2")
}
