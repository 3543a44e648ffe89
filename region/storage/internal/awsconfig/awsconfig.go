// Package awsconfig loads the user's AWS configuration for Meridian's own clients, without the variables that
// `meridian env` has exported for the cluster's clients. The SDK always reads the process's environment, which
// other goroutines share, so options override those variables one by one.
package awsconfig

import (
	"cmp"
	"context"
	"errors"
	"os"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

type loadOption = func(*config.LoadOptions) error

// ForRegion returns the configuration of a client for a Region of AWS itself.
func ForRegion(ctx context.Context, region string) (aws.Config, error) {
	user, err := readUserConfig(ctx)
	if err != nil {
		return aws.Config{}, err
	}
	return user.load(ctx, config.WithRegion(region))
}

// ForS3 returns the configuration of a client for S3, for compatible storage, or for an emulator.
func ForS3(ctx context.Context) (aws.Config, error) {
	user, err := readUserConfig(ctx)
	if err != nil {
		return aws.Config{}, err
	}
	if !user.hasExportedKey() {
		return user.load(ctx)
	}

	region := config.WithRegion(user.region())
	withExportedKey, err := config.LoadDefaultConfig(ctx, append(user.restoreOptions(), region)...)
	if err != nil {
		return aws.Config{}, err
	}
	endpoint := s3.NewFromConfig(withExportedKey).Options().BaseEndpoint
	if endpoint == nil { // AWS itself never gets the exported key
		return user.load(ctx, region)
	}
	if isGateway(*endpoint) && !profileSelected() {
		return withExportedKey, nil
	}

	// The endpoint may be storage that needs the user's credentials, or an emulator that accepts any.
	own, err := user.load(ctx, region)
	foundNothing := aws.IsCredentialsProvider(own.Credentials, (*ec2rolecreds.Provider)(nil)) // the SDK's last resort
	if foundNothing && !profileSelected() {
		return withExportedKey, nil
	}
	c := withExportedKey
	c.Credentials = aws.NewCredentialsCache(fallbackProvider{
		own:      own.Credentials,
		loadErr:  err,
		exported: user.env.Credentials,
	})
	return c, nil
}

// hasExportedEndpoints reports whether KMS and STS have the same endpoint, as after `meridian env`.
func hasExportedEndpoints() bool {
	url := os.Getenv("AWS_ENDPOINT_URL_KMS")
	return url != "" && url == os.Getenv("AWS_ENDPOINT_URL_STS")
}

// profileSelected reports whether the user has chosen a profile since `meridian env`, which unsets the variable.
func profileSelected() bool { return os.Getenv("AWS_PROFILE") != "" }

// userConfig holds the sources of an AWS configuration. The profile is zero if it does not exist.
type userConfig struct {
	env     config.EnvConfig
	profile config.SharedConfig
}

func readUserConfig(ctx context.Context) (*userConfig, error) {
	shell, err := config.LoadDefaultConfig(ctx, restoreTrust(""))
	if err != nil {
		return nil, err
	}
	user := new(userConfig)
	for _, source := range shell.ConfigSources {
		switch source := source.(type) {
		case config.EnvConfig:
			user.env = source
		case config.SharedConfig:
			user.profile = source
		}
	}
	return user, nil
}

// restoreOptions select the user's own certificates and endpoints.
func (u *userConfig) restoreOptions() []loadOption {
	options := []loadOption{restoreTrust(u.profile.CustomCABundle)}
	if hasExportedEndpoints() {
		options = append(options, u.endpointOptions()...)
	}
	return options
}

// load returns the configuration with the user's own certificates, endpoints and credentials.
func (u *userConfig) load(ctx context.Context, options ...loadOption) (c aws.Config, err error) {
	options = append(options, u.restoreOptions()...)
	if u.hasExportedKey() {
		c, err = u.loadWithoutKey(ctx, options)
	} else {
		c, err = config.LoadDefaultConfig(ctx, options...)
	}
	if err != nil {
		return c, err
	}

	c.Credentials = u.restoreProcess(c.Credentials)
	return c, nil
}

// hasExportedKey reports whether the access key in the environment is meant for Meridian, not for AWS.
func (u *userConfig) hasExportedKey() bool {
	key := u.env.Credentials
	hasDevelopmentID := key.AccessKeyID == sigv4.DevelopmentAccessKeyID
	if key.SecretAccessKey != sigv4.DevelopmentSecret { // the storage may have a user of that name
		return hasDevelopmentID && profileSelected()
	}
	if !hasDevelopmentID && !arn.ValidAccount(key.AccessKeyID) {
		return false
	}
	return os.Getenv("AWS_ENDPOINT_URL_KMS") != "" || profileSelected()
}

// region prefers the profile's Region to the one that `meridian env` exports in two variables.
func (u *userConfig) region() string {
	exported := u.env.Region == os.Getenv("AWS_DEFAULT_REGION")
	if exported || profileSelected() {
		return cmp.Or(u.profile.Region, u.env.Region)
	}
	return u.env.Region
}

// loadWithoutKey loads the configuration with the credentials that follow AWS_ACCESS_KEY_ID in the SDK's
// chain: those of a web identity, the profile, the container or the instance.
func (u *userConfig) loadWithoutKey(ctx context.Context, options []loadOption) (aws.Config, error) {
	if u.env.WebIdentityTokenFilePath != "" && !profileSelected() {
		c, err := config.LoadDefaultConfig(ctx, options...)
		if err != nil {
			return c, err
		}
		token := stscreds.IdentityTokenFile(u.env.WebIdentityTokenFilePath)
		session := func(o *stscreds.WebIdentityRoleOptions) { o.RoleSessionName = u.env.RoleSessionName }
		provider := stscreds.NewWebIdentityRoleProvider(sts.NewFromConfig(c), u.env.RoleARN, token, session)
		c.Credentials = aws.NewCredentialsCache(provider)
		return c, nil
	}

	// The SDK skips AWS_ACCESS_KEY_ID only if an option names a profile, which must exist in a file.
	if u.profile.Profile == "" {
		file, err := os.CreateTemp("", "meridian-profile-")
		if err != nil {
			return aws.Config{}, err
		}
		defer os.Remove(file.Name())
		_, err = file.WriteString("[default]\n")
		err = errors.Join(err, file.Close())
		if err != nil {
			return aws.Config{}, err
		}
		options = append(options, config.WithSharedConfigFiles([]string{file.Name()}))
	}
	options = append(options, config.WithSharedConfigProfile(cmp.Or(u.profile.Profile, "default")))
	return config.LoadDefaultConfig(ctx, options...)
}

// endpointOptions apply restoreEndpoints to every client. The SDK creates the STS clients of its credential
// providers before it reads the service options, so those clients are replaced.
func (u *userConfig) endpointOptions() []loadOption {
	restore := func(o *sts.Options) {
		u.restoreEndpoints(sts.ServiceID, o)
		o.Credentials = u.restoreProcess(o.Credentials)
	}
	return []loadOption{
		config.WithServiceOptions(u.restoreEndpoints),
		config.WithAssumeRoleCredentialOptions(func(o *stscreds.AssumeRoleOptions) {
			if client, ok := o.Client.(*sts.Client); ok {
				o.Client = sts.New(client.Options(), restore)
			}
		}),
		config.WithWebIdentityRoleCredentialOptions(func(o *stscreds.WebIdentityRoleOptions) {
			if client, ok := o.Client.(*sts.Client); ok {
				o.Client = sts.New(client.Options(), restore)
			}
		}),
	}
}

// restoreEndpoints gives the clients for S3 and STS the user's endpoints. Besides exporting an endpoint for
// STS, `meridian env` turns off a profile's FIPS, dual-stack and ignore_configured_endpoint_urls.
func (u *userConfig) restoreEndpoints(service string, options any) {
	switch o := options.(type) {
	case *sts.Options:
		o.BaseEndpoint = u.endpoint(service)
		if o.BaseEndpoint == nil {
			u.restoreVariant(&o.EndpointOptions.UseFIPSEndpoint, &o.EndpointOptions.UseDualStackEndpoint)
		}
	case *s3.Options:
		if os.Getenv("AWS_ENDPOINT_URL_S3") == "" {
			o.BaseEndpoint = u.endpoint(service)
		}
		if o.BaseEndpoint == nil {
			u.restoreVariant(&o.EndpointOptions.UseFIPSEndpoint, &o.EndpointOptions.UseDualStackEndpoint)
		}
	}
}

// endpoint returns a service's endpoint from all sources but its own variable, or nil for AWS's.
func (u *userConfig) endpoint(service string) *string {
	ofService, _, _ := u.profile.GetServiceBaseEndpoint(context.Background(), service) // a map lookup
	url := cmp.Or(u.env.BaseEndpoint, ofService, u.profile.BaseEndpoint)
	ignored := aws.ToBool(u.env.IgnoreConfiguredEndpoints) || aws.ToBool(u.profile.IgnoreConfiguredEndpoints)
	if url == "" || ignored {
		return nil
	}
	return &url
}

func (u *userConfig) restoreVariant(fips *aws.FIPSEndpointState, dualStack *aws.DualStackEndpointState) {
	if u.profile.UseFIPSEndpoint == aws.FIPSEndpointStateEnabled {
		*fips = aws.FIPSEndpointStateEnabled
	}
	if u.profile.UseDualStackEndpoint == aws.DualStackEndpointStateEnabled {
		*dualStack = aws.DualStackEndpointStateEnabled
	}
}
