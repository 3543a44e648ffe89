package rootlock

import (
	"context"
	"crypto/rand"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/storage/internal/awsconfig"
)

// kmsTimeout limits a request to the external KMS, including retries.
const kmsTimeout = 15 * time.Second

// awsEndpoint matches the URLs of AWS KMS, including its FIPS, dual-stack and VPC endpoints.
var awsEndpoint = regexp.MustCompile(
	`^https://([\w-]+\.)?kms(-fips)?\.[\w-]+\.(vpce\.)?(amazonaws\.com(\.cn)?|api\.aws)(:443)?/?$`,
)

// kmsProvider protects the key that wraps root keys by encrypting it with a key in AWS KMS or
// another Meridian cluster.
type kmsProvider struct {
	Key      string `json:"key"`                // ARN
	Endpoint string `json:"endpoint,omitempty"` // empty means the AWS endpoint
	Blob     []byte `json:"blob"`
}

func (p *kmsProvider) location() string { return p.Key + "," + p.Endpoint }

func (p *kmsProvider) parse(text string) error {
	key, rest, more := strings.Cut(text, ",")
	if more {
		given, err := settings(rest, "endpoint")
		if err != nil {
			return err
		}
		p.Endpoint = given["endpoint"]
	}
	p.Key = key
	_, err := p.region()
	return err
}

func (p *kmsProvider) region() (string, error) {
	name, err := arn.Parse(p.Key)
	if err != nil || name.Region == "" {
		return "", fmt.Errorf("%.200q is not the ARN of a KMS key", p.Key)
	}
	return name.Region, nil
}

// context returns the encryption context, which also appears in the external KMS's audit log.
func (p *kmsProvider) context() map[string]string {
	return map[string]string{"meridian": "root key of a node"}
}

// loadConfig ignores the variables of `meridian env` only if the key is at AWS. Any other endpoint may be a Meridian
// cluster that needs those credentials and certificates, and without them the node would stay sealed.
func (p *kmsProvider) loadConfig(ctx context.Context, region string) (aws.Config, error) {
	if p.Endpoint == "" || awsEndpoint.MatchString(p.Endpoint) {
		return awsconfig.ForRegion(ctx, region)
	}
	return config.LoadDefaultConfig(ctx, config.WithRegion(region))
}

// client returns a KMS client for the key's Region. It ignores endpoint environment variables,
// which may point to this cluster.
func (p *kmsProvider) client(ctx context.Context) (*kms.Client, error) {
	region, err := p.region()
	if err != nil {
		return nil, err
	}
	c, err := p.loadConfig(ctx, region)
	if err != nil {
		return nil, err
	}
	endpoint := p.Endpoint
	if endpoint == "" {
		e, err := kms.NewDefaultEndpointResolverV2().ResolveEndpoint(ctx, kms.EndpointParameters{Region: &region})
		if err != nil {
			return nil, err
		}
		endpoint = e.URI.String()
	}
	return kms.NewFromConfig(c, func(o *kms.Options) { o.BaseEndpoint = aws.String(endpoint) }), nil
}

func (p *kmsProvider) generate(ctx context.Context, _ Secrets) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, kmsTimeout)
	defer cancel()
	client, err := p.client(ctx)
	if err != nil {
		return nil, err
	}
	key := make([]byte, keyBytes)
	_, _ = rand.Read(key) // crypto/rand.Read never fails
	out, err := client.Encrypt(ctx, &kms.EncryptInput{KeyId: &p.Key, Plaintext: key, EncryptionContext: p.context()})
	if err != nil {
		return nil, err
	}
	p.Blob = out.CiphertextBlob
	return key, nil
}

func (p *kmsProvider) open(ctx context.Context, _ Secrets) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, kmsTimeout)
	defer cancel()
	client, err := p.client(ctx)
	if err != nil {
		return nil, err
	}
	in := &kms.DecryptInput{KeyId: &p.Key, CiphertextBlob: p.Blob, EncryptionContext: p.context()}
	out, err := client.Decrypt(ctx, in)
	if err != nil {
		return nil, err
	}
	return out.Plaintext, nil
}
