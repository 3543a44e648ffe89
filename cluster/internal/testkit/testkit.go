// Package testkit holds client helpers for Meridian's own tests. Helpers for users' tests are in
// package kmstest.
package testkit

import (
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/google/uuid"
)

// User is the underlying type of kmstest.User, so values of that type are assignable to it. This
// package cannot import kmstest, which imports it.
type User = struct {
	*kms.Client
	T testing.TB
}

// ElectionAttempts is the number of attempts with which kmstest.User.Trying outlasts a leader
// election.
const ElectionAttempts = 60

// Unique appends a random UUID to a prefix, for use as a unique key description.
func Unique(prefix string) string { return prefix + " " + uuid.NewString() }

// Keys returns the description of every key in the account and Region, by key ID.
func Keys(u User) map[string]string {
	u.T.Helper()
	all := map[string]string{}
	for page := kms.NewListKeysPaginator(u, &kms.ListKeysInput{}); page.HasMorePages(); {
		out, err := page.NextPage(u.T.Context())
		must(u.T, err)
		for _, k := range out.Keys {
			key, err := u.DescribeKey(u.T.Context(), &kms.DescribeKeyInput{KeyId: k.KeyId})
			must(u.T, err)
			all[*k.KeyId] = aws.ToString(key.KeyMetadata.Description)
		}
	}
	return all
}

// waitTimeout bounds Eventually. It is long enough that only a hung test reaches it.
const waitTimeout = 5 * time.Minute

// Eventually polls a condition until it returns nil. After five minutes it fails the test with the
// condition's last error.
func Eventually(t testing.TB, what string, condition func() error) {
	t.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for start := time.Now(); ; <-tick.C {
		err := condition()
		if err == nil {
			return
		}
		if time.Since(start) > waitTimeout {
			t.Fatalf("timed out waiting until %s: %v", what, err)
		}
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
