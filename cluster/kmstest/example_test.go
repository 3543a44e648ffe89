package kmstest_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

func Example() {
	t := inTest() // in a real test, use its *testing.T
	defer t.end()

	meridian := kmstest.Start(t)
	primary := kms.NewFromConfig(meridian.Config("us-east-1"))
	replica := kms.NewFromConfig(meridian.Config("eu-west-1"))
	ctx := t.Context()

	created, err := primary.CreateKey(ctx, &kms.CreateKeyInput{MultiRegion: aws.Bool(true)})
	if err != nil {
		t.Fatal(err)
	}
	key := created.KeyMetadata.KeyId
	_, err = primary.ReplicateKey(ctx, &kms.ReplicateKeyInput{KeyId: key, ReplicaRegion: aws.String("eu-west-1")})
	if err != nil {
		t.Fatal(err)
	}
	meridian.WaitConverged() // as at AWS, a new replica is not usable at once

	described, err := replica.DescribeKey(ctx, &kms.DescribeKeyInput{KeyId: key})
	if err != nil {
		t.Fatal(err)
	}
	fmt.Println(described.KeyMetadata.MultiRegionConfiguration.MultiRegionKeyType, described.KeyMetadata.KeyState)
	// Output: REPLICA Enabled
}

func ExampleKMS_Config() {
	t := inTest()
	defer t.end()

	client := kms.NewFromConfig(kmstest.Start(t).Config("us-east-1")) // pass this client to the code under test
	created, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{Description: aws.String("orders")})
	if err != nil {
		t.Fatal(err)
	}
	fmt.Println(*created.KeyMetadata.Description, created.KeyMetadata.KeyState)
	// Output: orders Enabled
}

func ExampleSeedFile() {
	t := inTest()
	defer t.end()

	kms := kmstest.Start(t, kmstest.Regions("us-west-2", "eu-central-1"), kmstest.SeedFile("testdata/keys.yaml"))
	sealed := kms.In("us-west-2").Seal("alias/orders", "a book")
	kms.In("eu-central-1").Opens(sealed, "a book")
	fmt.Println("the seed file made a key and its replica")
	// Output: the seed file made a key and its replica
}

func ExampleKMS_AdvanceClock() {
	t := inTest()
	defer t.end()

	service := kmstest.Start(t)
	user := service.In("us-east-1")
	key := user.Make(false)
	if _, err := user.ScheduleKeyDeletion(t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: &key}); err != nil {
		t.Fatal(err)
	}
	service.AdvanceClock(30 * 24 * time.Hour)
	_, err := user.Describe(key)
	fmt.Println("a month later:", kmstest.Code(err))
	// Output: a month later: NotFoundException
}

func ExampleKMS_Partition() {
	t := inTest()
	defer t.end()

	service := kmstest.Start(t)
	home, away := service.In("us-east-1"), service.In("eu-west-1")
	key := home.Make(true)
	service.Partition("us-east-1", "eu-west-1")
	if _, err := home.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: &key, ReplicaRegion: aws.String("eu-west-1")}); err != nil {
		t.Fatal(err)
	}
	_, err := away.Describe(key)
	fmt.Println("during the partition:", kmstest.Code(err))
	service.Heal()
	service.WaitConverged()
	fmt.Println("afterwards:", away.Await(key, types.KeyStateEnabled).KeyState)
	// Output:
	// during the partition: NotFoundException
	// afterwards: Enabled
}

func ExampleKMS_AddRule() {
	t := inTest()
	defer t.end()

	service := kmstest.Start(t, kmstest.Regions("us-east-1"))
	user := service.In("us-east-1")
	key := user.Make(false)
	rule := service.AddRule(kmstest.Rule{Effect: kmstest.Error, Error: "NotFoundException", Operation: "DescribeKey", Count: 1})
	for range 2 {
		_, _ = user.Describe(key)
	}
	for _, call := range service.Calls(kmstest.CallFilter{Operation: "DescribeKey"}) {
		fmt.Printf("%d %q\n", call.Status, call.Error)
	}
	fmt.Println("hits:", rule.Hits())
	// Output:
	// 400 "NotFoundException"
	// 200 ""
	// hits: 1
}

func ExampleKMS_StopRegion() {
	t := inTest()
	defer t.end()

	service := kmstest.Start(t, kmstest.Regions("us-east-1"))
	user := service.In("us-east-1").Trying(1)
	key := user.Make(false)
	service.StopRegion("us-east-1")
	_, err := user.Describe(key)
	fmt.Println("during the outage:", kmstest.Code(err))
	service.StartRegion("us-east-1")
	_, err = user.Describe(key)
	fmt.Println("afterwards:", err)
	// Output:
	// during the outage: KMSInternalException
	// afterwards: <nil>
}

// exampleTB is a minimal testing.TB for Example functions, which have no *testing.T.
type exampleTB struct {
	testing.TB
	cleanups []func()
}

func inTest() *exampleTB { return &exampleTB{} }

func (e *exampleTB) end() {
	for i := len(e.cleanups) - 1; i >= 0; i-- {
		e.cleanups[i]()
	}
}

func (e *exampleTB) Cleanup(f func())        { e.cleanups = append(e.cleanups, f) }
func (*exampleTB) Context() context.Context  { return context.Background() }
func (*exampleTB) Fatal(args ...any)         { panic(fmt.Sprint(args...)) }
func (*exampleTB) Fatalf(f string, a ...any) { panic(fmt.Sprintf(f, a...)) }
func (*exampleTB) Errorf(f string, a ...any) { panic(fmt.Sprintf(f, a...)) }
func (*exampleTB) Helper()                   {}
func (*exampleTB) Skipped() bool             { return false }
func (*exampleTB) Name() string              { return "Example" }
func (*exampleTB) Output() io.Writer         { return os.Stderr }
