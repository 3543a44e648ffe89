package bench

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/meridian-kms/meridian/region/peer/network"
)

// A Workload is one KMS operation and the setup that it needs.
type Workload struct {
	Name      string // the operation name, with a suffix for variants
	Operation string
	// prepare creates the keys and other resources that the workload needs, and returns its request
	// bodies.
	prepare func(ctx context.Context, s Server, keys int) ([][]byte, error)
}

// Workloads returns all benchmark workloads.
func Workloads() []Workload {
	return []Workload{
		onKeys("Encrypt", symmetricKey, encryptFields),
		onCiphertexts("Decrypt", ""),
		onCiphertexts("ReEncrypt", `,"DestinationKeyId":%q`),
		onKeys("GenerateDataKey", symmetricKey, `,"KeySpec":"AES_256"`),
		onKeys("DescribeKey", symmetricKey, ""),
		onKeys("GetPublicKey", ellipticKey, ""),
		{"ListKeys", "ListKeys", listPage(createKey)},
		{"ListAliases", "ListAliases", listPage(createAlias)},
		{"CreateKey", "CreateKey", func(context.Context, Server, int) ([][]byte, error) {
			return [][]byte{[]byte(symmetricKey)}, nil
		}},
		{"UpdateAlias", "UpdateAlias", aliasUpdates},
		onKeys("Sign", rsaKey, signFields("RSASSA_PSS_SHA_256")),
		onKeys("Sign-P256", ellipticKey, signFields(ecdsaSHA256)),
	}
}

// CreateKey request bodies.
const (
	symmetricKey = `{}`
	ellipticKey  = `{"KeySpec":"ECC_NIST_P256","KeyUsage":"SIGN_VERIFY"}`
	rsaKey       = `{"KeySpec":"RSA_2048","KeyUsage":"SIGN_VERIFY"}`
)

// encryptFields holds the JSON fields of an Encrypt request other than KeyId: a 32-byte plaintext
// and an encryption context.
var encryptFields = `,"Plaintext":"` + base64.StdEncoding.EncodeToString(make([]byte, 32)) + `",` + encryptionContext

const encryptionContext = `"EncryptionContext":{"app":"orders","tenant":"17"}`

const ecdsaSHA256 = "ECDSA_SHA_256"

// signFields returns the JSON fields of a Sign request other than KeyId.
func signFields(algorithm string) string {
	digest := base64.StdEncoding.EncodeToString(make([]byte, 32))
	return `,"Message":"` + digest + `","MessageType":"DIGEST","SigningAlgorithm":"` + algorithm + `"`
}

// onKeys returns a workload that cycles through a set of keys. The create argument is their
// CreateKey request body. Each request consists of a KeyId followed by the JSON fields in rest.
func onKeys(name, create, rest string) Workload {
	operation, _, _ := strings.Cut(name, "-")
	return Workload{name, operation, func(ctx context.Context, s Server, keys int) (bodies [][]byte, err error) {
		if create == rsaKey {
			keys = (keys + 63) / 64 // RSA key generation is slow
		}
		for range keys {
			id, err := createKey(ctx, s, create)
			if err != nil {
				return nil, err
			}
			bodies = append(bodies, fmt.Appendf(nil, `{"KeyId":%q%s}`, id, rest))
		}
		return bodies, nil
	}}
}

// onCiphertexts returns a Decrypt or ReEncrypt workload. If rest is not empty, it holds extra JSON
// fields with a format verb for the key ID.
func onCiphertexts(operation, rest string) Workload {
	return Workload{operation, operation, func(ctx context.Context, s Server, keys int) (bodies [][]byte, err error) {
		contextField := encryptionContext
		if rest != "" { // ReEncrypt calls it SourceEncryptionContext
			contextField = strings.Replace(encryptionContext, "Enc", "SourceEnc", 1)
		}
		for range keys {
			id, err := createKey(ctx, s, symmetricKey)
			if err != nil {
				return nil, err
			}
			var sealed struct{ CiphertextBlob string }
			encrypt := fmt.Appendf(nil, `{"KeyId":%q%s}`, id, encryptFields)
			if err := call(ctx, s, "Encrypt", encrypt, &sealed); err != nil {
				return nil, err
			}
			body := fmt.Appendf(nil, `{"CiphertextBlob":%q,%s`, sealed.CiphertextBlob, contextField)
			if rest != "" {
				body = fmt.Appendf(body, rest, id)
			}
			bodies = append(bodies, append(body, '}'))
		}
		return bodies, nil
	}}
}

// listPage returns the setup for a list workload, which creates up to 100 items and requests them
// in one page.
func listPage(
	item func(ctx context.Context, s Server, create string) (string, error),
) func(context.Context, Server, int) ([][]byte, error) {
	return func(ctx context.Context, s Server, keys int) ([][]byte, error) {
		const most = 100
		for range min(keys, most) {
			if _, err := item(ctx, s, symmetricKey); err != nil {
				return nil, err
			}
		}
		return [][]byte{fmt.Appendf(nil, `{"Limit":%d}`, most)}, nil
	}
}

// aliasUpdates creates aliases and returns UpdateAlias bodies that point each at the next alias's
// key and then back.
func aliasUpdates(ctx context.Context, s Server, keys int) (bodies [][]byte, err error) {
	aliases := make([]string, keys/2)
	for i := range aliases {
		if aliases[i], err = createAlias(ctx, s, symmetricKey); err != nil {
			return nil, err
		}
	}
	for step := range 2 {
		for i, alias := range aliases {
			key := strings.TrimPrefix(aliases[(i+1-step)%len(aliases)], aliasPrefix)
			bodies = append(bodies, fmt.Appendf(nil, `{"AliasName":%q,"TargetKeyId":%q}`, alias, key))
		}
	}
	return bodies, nil
}

const aliasPrefix = "alias/"

// createAlias creates a key and returns a new alias for it, named "alias/" plus the key ID.
func createAlias(ctx context.Context, s Server, create string) (string, error) {
	id, err := createKey(ctx, s, create)
	if err != nil {
		return "", err
	}
	alias := aliasPrefix + id
	return alias, call(ctx, s, "CreateAlias", fmt.Appendf(nil, `{"AliasName":%q,"TargetKeyId":%q}`, alias, id), nil)
}

func createKey(ctx context.Context, s Server, body string) (id string, err error) {
	var created struct{ KeyMetadata struct{ KeyId string } }
	err = call(ctx, s, "CreateKey", []byte(body), &created)
	return created.KeyMetadata.KeyId, err
}

// ownAccount is the default access key. It selects an account that keeps the benchmark's keys apart from the user's.
const ownAccount = "777788880000"

// target is the prefix of the X-Amz-Target header for KMS operations.
const target = "TrentService."

// request builds a KMS request, signed with SigV4 using development credentials.
func request(ctx context.Context, s Server, operation string, body []byte) (*http.Request, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+s.Addr+"/", bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/x-amz-json-1.1")
	r.Header.Set("X-Amz-Target", target+operation)
	r.Header.Set("User-Agent", "meridian-bench/1.0 lang/go")
	r.Header.Set("Accept-Encoding", "identity")
	sum := sha256.Sum256(body)
	key := aws.Credentials{AccessKeyID: cmp.Or(s.AccessKey, ownAccount), SecretAccessKey: "test"}
	err = v4.NewSigner().SignHTTP(ctx, key, r, hex.EncodeToString(sum[:]), "kms", s.Region, time.Now())
	return r, err
}

// httpClient keeps enough idle connections for all background load goroutines to reuse.
var httpClient = func() *http.Client {
	transport := network.HTTP(nil)
	transport.MaxIdleConnsPerHost = 256
	return &http.Client{Transport: transport}
}()

// call sends one KMS request and, if out is non-nil, decodes the JSON response into it.
func call(ctx context.Context, s Server, operation string, body []byte, out any) error {
	r, err := request(ctx, s, operation, body)
	if err != nil {
		return err
	}
	resp, err := httpClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	respBody, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", operation, resp.Status, respBody)
	}
	if out == nil {
		return nil
	}
	return json.Unmarshal(respBody, out)
}
