package meridian_test

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"github.com/testcontainers/testcontainers-go"

	"meridian/cluster/testcontainers"
)

// TestDeletedKeys shows typical use in an application's test: it skips a 30-day deletion window and
// gets the same IDs and dates in every run.
func TestDeletedKeys(t *testing.T) {
	image := os.Getenv("MERIDIAN_IMAGE")
	if image == "" {
		t.Skip("set MERIDIAN_IMAGE to run this test; `make image` and `docker load` create meridian:latest")
	}
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	server, err := meridian.Run(t.Context(), image, meridian.WithFixedClock(start), meridian.WithFixedIDs("deleted keys"))
	testcontainers.CleanupContainer(t, server)
	if err != nil {
		t.Fatal(err)
	}
	url, err := server.URL(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	client := kms.New(kms.Options{
		Region: "us-east-1", BaseEndpoint: &url, Credentials: credentials.NewStaticCredentialsProvider("111122223333", "test", ""),
	})

	var first string
	for range 2 {
		created, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{})
		if err != nil {
			t.Fatal(err)
		}
		key := created.KeyMetadata
		if !key.CreationDate.Equal(start) {
			t.Errorf("the key was made at %v, want %v", key.CreationDate, start)
		}
		if first == "" {
			first = *key.Arn
		} else if *key.Arn != first {
			t.Errorf("after a reset the key is %s, want %s", *key.Arn, first)
		}
		if _, err := client.ScheduleKeyDeletion(t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: key.KeyId, PendingWindowInDays: aws.Int32(30)}); err != nil {
			t.Fatal(err)
		}
		if err := server.AdvanceClock(t.Context(), 30*24*time.Hour); err != nil {
			t.Fatal(err)
		}
		found, err := client.DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: key.KeyId})
		if err == nil {
			t.Errorf("after a month the key is %s, want none", found.KeyMetadata.KeyState)
		} else if !isMissing(err) {
			t.Fatal(err)
		}
		if err := server.Reset(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func isMissing(err error) bool {
	var missing *types.NotFoundException
	return errors.As(err, &missing)
}
