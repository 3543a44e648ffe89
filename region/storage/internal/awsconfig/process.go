package awsconfig

import (
	"context"
	"os/exec"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
)

// restoreProcess makes a credential_process run without the variables of `meridian env`, which would send the
// program's own STS requests to the cluster. It returns any other provider unchanged.
func (u *userConfig) restoreProcess(provider aws.CredentialsProvider) aws.CredentialsProvider {
	if !aws.IsCredentialsProvider(provider, (*processcreds.Provider)(nil)) {
		return provider
	}
	profile := &u.profile
	for profile.Source != nil { // a chain of roles starts with the credentials of its last source_profile
		profile = profile.Source
	}

	builder := processcreds.DefaultNewCommandBuilder{Args: []string{profile.CredentialProcess}}
	newCommand := func(ctx context.Context) (*exec.Cmd, error) {
		cmd, err := builder.NewCommand(ctx)
		if err != nil {
			return nil, err
		}
		cmd.Env = slices.DeleteFunc(cmd.Environ(), u.isExported)
		return cmd, nil
	}
	return aws.NewCredentialsCache(processcreds.NewProviderCommand(processcreds.NewCommandBuilderFunc(newCommand)))
}

// isExported reports whether a variable, given as NAME=VALUE, is an override from `meridian env`.
func (u *userConfig) isExported(variable string) bool {
	name, value, _ := strings.Cut(variable, "=")
	switch name {
	case "AWS_ENDPOINT_URL_KMS", "AWS_ENDPOINT_URL_STS":
		return hasExportedEndpoints()
	case "AWS_USE_FIPS_ENDPOINT", "AWS_USE_DUALSTACK_ENDPOINT", "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS":
		return hasExportedEndpoints() && value == "false"
	case "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY":
		return u.hasExportedKey()
	case "AWS_REGION", "AWS_DEFAULT_REGION":
		return u.hasExportedKey() && u.region() != u.env.Region
	case "AWS_CA_BUNDLE", "NODE_EXTRA_CA_CERTS":
		return exportedBundle() != ""
	}
	return false
}
