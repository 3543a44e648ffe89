package cli

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/keyengine/arn"
)

// configureEndpoint returns e with its credentials and, for HTTPS, the certificates that the user's AWS configuration
// trusts, as with AWS_CA_BUNDLE.
func configureEndpoint(ctx context.Context, e endpoint.Endpoint, profile string) (_ endpoint.Endpoint, err error) {
	e.Key, err = credentials(ctx, e, profile)
	if err != nil || !strings.HasPrefix(strings.ToLower(e.URL), "https:") {
		return e, err
	}
	c, err := config.LoadDefaultConfig(ctx, config.WithSharedConfigProfile(profile))
	if err != nil {
		return e, fmt.Errorf("%w: load the AWS configuration: %w", operate.ErrUsage, err)
	}
	if sdk, ok := c.HTTPClient.(*awshttp.BuildableClient); ok {
		e.HTTP = endpoint.NewHTTPClient(sdk.GetTransport())
	}
	return e, nil
}

// credentials chooses the credentials to send to an endpoint. The user's real credentials go only
// to AWS, or anywhere if the user named a profile. Other endpoints get a development key: the
// account ID in AWS_ACCESS_KEY_ID, or nil for the default key "test".
func credentials(ctx context.Context, e endpoint.Endpoint, profile string) (aws.CredentialsProvider, error) {
	if e.AWSRegion() == "" && profile == "" {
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
