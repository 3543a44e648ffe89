package cli

import (
	"context"
	"fmt"
	"os"

	"github.com/aws/aws-sdk-go-v2/aws"
	awscredentials "github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
)

// listKeysOnce is the program that testdata/explore.txtar explores. Its bug is that it never retries.
func listKeysOnce() {
	client := kms.New(kms.Options{
		Region: os.Getenv("AWS_REGION"), BaseEndpoint: new(os.Getenv("MERIDIAN_ENDPOINT")),
		Credentials: awscredentials.NewStaticCredentialsProvider("test", "test", ""), Retryer: aws.NopRetryer{},
	})
	if _, err := client.ListKeys(context.Background(), nil); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
