// Package gotest is an example of a Go test that runs KMS in-process with package kmstest.
package gotest

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

func TestAnotherRegionReadsTheOrder(t *testing.T) {
	meridian := kmstest.Start(t)
	meridian.Setenv("us-east-1") // from here on, the SDK's default configuration points at Meridian
	ctx := t.Context()

	cfg, err := config.LoadDefaultConfig(ctx)
	if err != nil {
		t.Fatal(err)
	}
	primary := kms.NewFromConfig(cfg)
	replica := kms.NewFromConfig(cfg, func(o *kms.Options) { o.Region = "eu-west-1" })

	created, err := primary.CreateKey(ctx, &kms.CreateKeyInput{MultiRegion: aws.Bool(true)})
	if err != nil {
		t.Fatal(err)
	}
	key := created.KeyMetadata.KeyId
	_, err = primary.ReplicateKey(ctx, &kms.ReplicateKeyInput{KeyId: key, ReplicaRegion: aws.String("eu-west-1")})
	if err != nil {
		t.Fatal(err)
	}
	meridian.WaitConverged() // at AWS, and here under lag, a new replica is not usable at once

	encrypted, err := primary.Encrypt(ctx, &kms.EncryptInput{KeyId: key, Plaintext: []byte("a book")})
	if err != nil {
		t.Fatal(err)
	}
	decrypted, err := replica.Decrypt(ctx, &kms.DecryptInput{CiphertextBlob: encrypted.CiphertextBlob})
	if err != nil {
		t.Fatal(err)
	}
	if got := string(decrypted.Plaintext); got != "a book" {
		t.Errorf("the replica decrypted %q", got)
	}
}
