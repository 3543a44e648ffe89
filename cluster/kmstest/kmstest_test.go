package kmstest_test

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// Two services that run at the same time must share no keys and must close their ports when the
// test ends.
func TestStartTwice(t *testing.T) {
	var addresses []string
	t.Run("both", func(t *testing.T) {
		one, other := kmstest.Start(t), kmstest.Start(t)
		one.In("us-east-1").Make(false)
		if keys := other.In("us-east-1").Keys(); len(keys) > 0 {
			t.Errorf("a second service has the keys of the first: %v", keys)
		}
		addresses = []string{one.URL[len("http://"):], other.URL[len("http://"):]}
	})
	for _, a := range addresses {
		if conn, err := net.Dial("tcp", a); err == nil {
			conn.Close()
			t.Errorf("%s still accepts connections after its test ended", a)
		}
	}
}

// After Reset, only the seed file's keys must exist.
func TestReset(t *testing.T) {
	service := kmstest.Start(t, kmstest.Regions("us-west-2", "eu-central-1"), kmstest.SeedFile("testdata/keys.yaml"))
	user := service.In("us-west-2")
	const seeded = "mrk-1234abcd12ab34cd56ef1234567890ab"
	user.Make(false)
	_, err := user.ScheduleKeyDeletion(t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: aws.String(seeded)})
	kmstest.OK(t, err)
	service.Reset()
	user.Seal(seeded, "a book")
	if keys := user.Keys(); len(keys) != 1 {
		t.Errorf("keys after Reset = %v, want only the seeded key", keys)
	}
}

// TestConcurrentAdvance checks that concurrent calls add up. With -race it also covers In and WaitConverged.
func TestConcurrentAdvance(t *testing.T) {
	const region = "us-east-1"
	service := kmstest.Start(t, kmstest.Regions(region))
	user := service.In(region)
	_, err := user.ScheduleKeyDeletion(t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: new(user.Make(false)), PendingWindowInDays: aws.Int32(7)})
	kmstest.OK(t, err)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() { service.AdvanceClock(48 * time.Hour) })
		wg.Go(func() {
			service.In(region)
			service.WaitConverged()
		})
	}
	wg.Wait()
	if keys := user.Keys(); len(keys) > 0 {
		t.Errorf("keys %v survived a 7-day deletion window and four advances of 2 days", keys)
	}
}

// BenchmarkStart measures the cost of starting a separate service for each test.
func BenchmarkStart(b *testing.B) {
	for b.Loop() {
		b.StopTimer()
		t := inTest()
		b.StartTimer()
		kmstest.Start(t)
		b.StopTimer()
		t.end()
		b.StartTimer()
	}
}

// BenchmarkAccount measures the cost of isolating a test with a new account in a shared service.
func BenchmarkAccount(b *testing.B) {
	user := kmstest.Start(b).In("us-east-1")
	for b.Loop() {
		user.As(fmt.Sprintf("%012d", rand.Int64N(1e12)), "test").Keys()
	}
}
