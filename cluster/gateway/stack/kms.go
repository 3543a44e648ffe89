package stack

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Credentials identify the caller of a forwarded request. Its signature is not verified.
type Credentials struct{ AccessKey, Token string }

// A KMSRequest is a KMS request that an AWS service makes because of a client's request.
type KMSRequest struct {
	Caller    Credentials
	Region    string
	Operation string
	Body      []byte
	// Service is the first label of the service's host name, as in kms:ViaService.
	Service string
	// SourceARN, if set, makes the service act as its own principal, on behalf of this resource of
	// SourceAccount.
	SourceARN, SourceAccount string
	// Internal marks a request that AWS would not make. It bypasses fault rules and the request log.
	Internal bool
}

// KMS is the gateway, as a Proxy uses it. In both methods, client is the forwarded request.
type KMS interface {
	// Account returns the account of the credentials, or "" if the request is anonymous. The error has a
	// 5xx status if no node could tell.
	Account(client *http.Request, caller Credentials) (string, *kmsapi.Error)
	// Call serves a KMS request and returns the response's body.
	Call(client *http.Request, r KMSRequest) ([]byte, *kmsapi.Error)
}

// A keyUse is the use of a key by a service.
type keyUse struct {
	operation string // GenerateDataKey, Encrypt or Decrypt
	key       string
	context   map[string]string
	region    string // empty for the request's Region
	sourceARN string // see KMSRequest
}

// use makes the KMS request that an AWS service such as S3 would make for the client, so that the key's
// policy and state are enforced, and returns the key's ARN. The backend emulator's data is not really
// encrypted, so data keys are discarded, Encrypt gets a dummy plaintext, and Decrypt is a dry run without
// a ciphertext.
//
// A key that only the backend has, such as one that CloudFormation created, is not found, unless it stands for one of
// Meridian's.
func (c *call) use(u keyUse) (string, *kmsapi.Error) {
	in := object{"KeyId": u.key, "EncryptionContext": u.context}
	switch u.operation {
	case "GenerateDataKey":
		in["KeySpec"] = "AES_256"
	case "Encrypt":
		in["Plaintext"] = []byte{0}
	case "Decrypt":
		in["DryRun"] = true
		in["DryRunModifiers"] = []string{"IGNORE_CIPHERTEXT"}
	}
	inRegion := *c
	inRegion.region = cmp.Or(u.region, c.region)
	body, apiErr := c.kms.Call(c.r, KMSRequest{
		Caller:        c.caller,
		Region:        inRegion.region,
		Operation:     u.operation,
		Body:          in.encode(),
		Service:       c.service,
		SourceARN:     u.sourceARN,
		SourceAccount: c.account,
	})
	defer clear(body) // it may hold a plaintext data key
	if apiErr == nil || apiErr.Code != kmsapi.NotFoundException || !inRegion.backendHasKey(u.key) {
		return decodeObject(body).text("KeyId"), apiErr
	}
	if keyARNPattern.MatchString(u.key) {
		if original := c.at(u.key).meridianKeyFor(u.key); original != u.key {
			u.key = original
			return c.use(u)
		}
	}
	return "", kmsapi.Errorf(kmsapi.NotFoundException, "%s. It exists only in the emulator behind --forward-to, where "+
		"its policy and state cannot be enforced. Create the key with a seed file or kms:CreateKey.",
		strings.TrimSuffix(apiErr.Message, "."))
}

// backendHasKey looks up a key or alias in the backend's KMS. It avoids DescribeKey, which moto fails
// for the keys of CloudFormation stacks. If the lookup fails, it returns false, so Meridian's error stands.
func (c *call) backendHasKey(key string) bool {
	if !strings.Contains(key, "alias/") {
		tags, _ := c.backendKMS("ListResourceTags", object{"KeyId": key})
		return tags != nil
	}
	out, _ := c.backendKMS("ListAliases", object{})
	return slices.ContainsFunc(out.objects("Aliases"), func(entry object) bool {
		return entry.text("AliasArn") == key || entry.text("AliasName") == key
	})
}

// isAuthenticationError reports whether KMS did not recognize the caller's credentials.
func isAuthenticationError(e *kmsapi.Error) bool {
	return e.Code == kmsapi.UnrecognizedClientException || e.Code == kmsapi.ExpiredTokenException
}

// commonError translates the KMS errors that the JSON services treat alike, and returns nil for the
// others. internalCode is the service's code for its own failures.
func commonError(e *kmsapi.Error, internalCode string) error {
	switch {
	case isAuthenticationError(e), e.Code == kmsapi.ThrottlingException:
		return &serviceError{http.StatusBadRequest, e.Code, e.Message}
	case e.StatusCode() >= http.StatusInternalServerError:
		return &serviceError{http.StatusInternalServerError, internalCode, quote(e)}
	}
	return nil
}

// quote formats a KMS error as AWS's services do when they pass one on.
func quote(e *kmsapi.Error) string {
	return fmt.Sprintf("%s (Service: AWSKMS; Status Code: %d; Error Code: %s)", e.Message, e.StatusCode(), e.Code)
}
