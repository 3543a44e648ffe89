// Package gotest is an example of a Go test that runs KMS in-process with package kmstest.
package gotest

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

func TestAnotherRegionReadsTheOrder(t *testing.T) {
	meridian := kmstest.Start(t)
	home, away := meridian.In("us-east-1"), meridian.In("eu-west-1") // AWS SDK clients with test helpers
	key := home.Make(true)
	home.Replicate(key, away)
	sealed, err := home.Encrypt(t.Context(), &kms.EncryptInput{KeyId: &key, Plaintext: []byte("a book")})
	if err != nil {
		t.Fatal(err)
	}
	opened, err := away.Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: sealed.CiphertextBlob})
	if err != nil {
		t.Fatal(err)
	}
	if got := string(opened.Plaintext); got != "a book" {
		t.Errorf("the other Region reads %q", got)
	}
}
