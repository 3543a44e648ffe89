package gotest

// In each recipe, the lines marked "handling" stand for the application's error handling.
// Without them, the recipe fails.

import (
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry" // handling
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

func noRetries(o *kms.Options) { o.Retryer = aws.NopRetryer{} }

func TestRegionOutage(t *testing.T) {
	meridian, ctx := kmstest.Start(t), t.Context()
	east := meridian.Client("us-east-1", noRetries)
	key, err := east.CreateKey(ctx, &kms.CreateKeyInput{MultiRegion: aws.Bool(true)})
	kmstest.OK(t, err)
	_, err = east.ReplicateKey(ctx, &kms.ReplicateKeyInput{KeyId: key.KeyMetadata.KeyId, ReplicaRegion: aws.String("eu-west-1")})
	kmstest.OK(t, err)
	order, err := east.Encrypt(ctx, &kms.EncryptInput{KeyId: key.KeyMetadata.KeyId, Plaintext: []byte("a book")})
	kmstest.OK(t, err)
	meridian.WaitConverged()

	meridian.StopRegion("us-east-1")
	out, err := east.Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: order.CiphertextBlob})
	if err != nil { // handling
		out, err = meridian.Client("eu-west-1").Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: order.CiphertextBlob}) // handling
	} // handling
	if err != nil || string(out.Plaintext) != "a book" {
		t.Fatalf("the order is unreadable during the outage: %v", err)
	}
}

func TestThrottling(t *testing.T) {
	meridian := kmstest.Start(t)
	client := meridian.Client("us-east-1", noRetries, func(o *kms.Options) {
		o.Retryer = retry.AddWithMaxBackoffDelay(retry.AddWithMaxAttempts(retry.NewStandard(), 5), 50*time.Millisecond) // handling
	})
	key, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{})
	kmstest.OK(t, err)

	meridian.AddRule(kmstest.Rule{Effect: kmstest.Throttle, Operation: "Encrypt", Count: 3})
	_, err = client.Encrypt(t.Context(), &kms.EncryptInput{KeyId: key.KeyMetadata.KeyId, Plaintext: []byte("a book")})
	if err != nil {
		t.Fatalf("the client gave up: %v", err)
	}
}

func TestLostCreateKeyResponse(t *testing.T) {
	meridian, ctx := kmstest.Start(t), t.Context()
	client := meridian.Client("us-east-1", noRetries) // CreateKey is not idempotent, so a blind retry creates a second key
	keys := func() int {
		out, err := client.ListKeys(ctx, &kms.ListKeysInput{})
		kmstest.OK(t, err)
		return len(out.Keys)
	}

	meridian.AddRule(kmstest.Rule{Effect: kmstest.LostResponse, Operation: "CreateKey", Count: 1})
	for attempt, created := 0, false; attempt < 3 && !created; attempt++ {
		_, err := client.CreateKey(ctx, &kms.CreateKeyInput{})
		created = err == nil
		created = created || keys() > 0 // handling
	}
	if n := keys(); n != 1 {
		t.Fatalf("the account has %d keys, want 1", n)
	}
}

func TestWaitForReplica(t *testing.T) {
	meridian, ctx := kmstest.Start(t), t.Context()
	east, west := meridian.Client("us-east-1"), meridian.Client("eu-west-1")
	meridian.SetLag(kmstest.Lag{Class: "creation", Latency: time.Hour})
	key, err := east.CreateKey(ctx, &kms.CreateKeyInput{MultiRegion: aws.Bool(true)})
	kmstest.OK(t, err)
	id := key.KeyMetadata.KeyId
	_, err = east.ReplicateKey(ctx, &kms.ReplicateKeyInput{KeyId: id, ReplicaRegion: aws.String("eu-west-1")})
	kmstest.OK(t, err)

	for range 10 { // handling
		// The replica is first not found, then Creating. Advancing the clock replaces sleeping.
		if out, err := west.DescribeKey(ctx, &kms.DescribeKeyInput{KeyId: id}); err != nil || !out.KeyMetadata.Enabled { // handling
			meridian.AdvanceClock(20 * time.Minute) // handling
		} // handling
	} // handling
	if _, err := west.Encrypt(ctx, &kms.EncryptInput{KeyId: id, Plaintext: []byte("a book")}); err != nil {
		t.Fatalf("the replica is not usable: %v", err)
	}
}

func TestOtherRegions(t *testing.T) {
	meridian, ctx := kmstest.Start(t, kmstest.Regions("us-west-2", "eu-central-1")), t.Context()
	oregon, frankfurt := meridian.Client("us-west-2"), meridian.Client("eu-central-1")
	key, err := oregon.CreateKey(ctx, &kms.CreateKeyInput{MultiRegion: aws.Bool(true)})
	kmstest.OK(t, err)
	_, err = oregon.ReplicateKey(ctx, &kms.ReplicateKeyInput{KeyId: key.KeyMetadata.KeyId, ReplicaRegion: aws.String("eu-central-1")})
	kmstest.OK(t, err)
	meridian.WaitConverged()

	order, err := oregon.Encrypt(ctx, &kms.EncryptInput{KeyId: key.KeyMetadata.KeyId, Plaintext: []byte("a book")})
	kmstest.OK(t, err)
	out, err := frankfurt.Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: order.CiphertextBlob})
	if err != nil || string(out.Plaintext) != "a book" {
		t.Fatalf("eu-central-1 cannot read the order: %v", err)
	}
}

func TestCountCalls(t *testing.T) {
	meridian, ctx := kmstest.Start(t), t.Context()
	client := meridian.Client("us-east-1")
	key, err := client.CreateKey(ctx, &kms.CreateKeyInput{})
	kmstest.OK(t, err)
	var cached *kms.GenerateDataKeyOutput
	for range 100 { // 100 orders share one data key
		if cached == nil {
			cached, err = client.GenerateDataKey(ctx, &kms.GenerateDataKeyInput{KeyId: key.KeyMetadata.KeyId, KeySpec: "AES_256"})
			kmstest.OK(t, err)
		}
	}

	if calls := meridian.Calls(kmstest.CallFilter{Operation: "GenerateDataKey"}); len(calls) != 1 {
		t.Fatalf("got %d GenerateDataKey calls, want 1", len(calls))
	}
}
