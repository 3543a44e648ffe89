package cli

import (
	"context"
	"fmt"
	"os"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/keyengine/arn"
)

// credentials chooses the credentials to send to an endpoint. The user's real credentials go only
// to AWS, or anywhere if the user named a profile. Other endpoints get a development key: the
// account ID in AWS_ACCESS_KEY_ID, or nil for the default key "test".
func credentials(ctx context.Context, e endpoint.Endpoint, profile string) (aws.CredentialsProvider, error) {
	if e.OfAWS() == "" && profile == "" {
		if number := os.Getenv("AWS_ACCESS_KEY_ID"); arn.ValidAccount(number) {
			retrieve := func(context.Context) (aws.Credentials, error) { return endpoint.DevelopmentKey(number), nil }
			return aws.CredentialsProviderFunc(retrieve), nil
		}
		return nil, nil
	}
	c, err := config.LoadDefaultConfig(ctx, config.WithSharedConfigProfile(profile))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", operate.ErrUsage, err)
	}
	return c.Credentials, nil
}
