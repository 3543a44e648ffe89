// Package cause explains why a request failed, for `meridian explain` and the console. It adds what the error's
// message lacks: the cause, as far as the cluster knows it, and the next step.
//
// An explanation is derived afterwards from the gateway's request log, the audit log and the keys' past states, so
// it cannot affect a response. Those sources have no plaintext, and whoever may use the control API can read them.
// An explanation states only what they show. If they leave several causes open, it names each.
package cause

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/cloudtrail"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// An Explanation says why a request failed. Both fields are empty if the error's message suffices.
type Explanation struct {
	Cause string `json:"cause,omitempty"`
	Next  string `json:"next,omitempty"` // the step that avoids the failure

	named []any // the arguments of Next's format; the step needs each Region among them
}

func because(format string, args ...any) Explanation {
	return Explanation{Cause: fmt.Sprintf(format, args...)}
}

func (e Explanation) then(format string, args ...any) Explanation {
	e.Next = fmt.Sprintf(format, args...)
	e.named = args
	return e
}

// and adds a sentence to the cause, unless it is empty.
func (e Explanation) and(sentence string) Explanation {
	e.Cause = strings.TrimSpace(e.Cause + " " + sentence)
	return e
}

// Sources are the parts of a cluster that an explanation reads.
type Sources struct {
	Client *client.Client
	Doctor Doctor
	Rules  []rules.Rule // the gateway's fault rules
}

// A Doctor knows what `meridian doctor` reports after a recovery.
type Doctor interface {
	ReturnedKeyAdvice(context.Context) []string
	LostPolicy(ctx context.Context, region string, key keyengine.Ref) bool
}

// failure is a request that failed, with the cluster that served it.
type failure struct {
	rules.Call
	cluster *client.Client
	doctor  Doctor
	record  *cloudtrail.Record // zero if the request has none
	health  health
}

// explainer explains one kind of error.
type explainer func(*failure, context.Context) Explanation

// explainers has an entry for each error code whose message can lack the cause or the next step. It is read-only.
var explainers = map[string]explainer{
	kmsapi.AccessDeniedException: (*failure).denied,
	identity.AccessDenied:        (*failure).denied, // also the audit log's spelling of the former

	kmsapi.NotFoundException:             (*failure).notFound,
	kmsapi.DisabledException:             (*failure).wrongState,
	kmsapi.KMSInvalidStateException:      (*failure).wrongState,
	kmsapi.UnsupportedOperationException: (*failure).unsupported,
	kmsapi.InvalidKeyUsageException:      (*failure).wrongUsage,
	kmsapi.AlreadyExistsException:        (*failure).alreadyExists,
	kmsapi.InvalidArnException:           (*failure).invalidARN,
	kmsapi.ValidationException:           (*failure).invalidParameter,

	kmsapi.InvalidCiphertextException:   (*failure).invalidCiphertext,
	kmsapi.IncorrectKeyException:        (*failure).incorrectKey,
	kmsapi.KMSInvalidSignatureException: (*failure).invalidSignature,
	kmsapi.KMSInvalidMacException: fixedText(
		"The MAC was generated for another message or with another key, or it was altered or is still encoded.",
		"Pass the exact bytes of the message and of GenerateMac's Mac, with the same key or one of its replicas.",
	),

	kmsapi.UnrecognizedClientException:         (*failure).unknownAccessKey,
	"InvalidClientTokenId":                     (*failure).unknownAccessKey,
	kmsapi.InvalidSignatureException:           (*failure).wrongSignature,
	"SignatureDoesNotMatch":                    (*failure).wrongSignature,
	kmsapi.ExpiredTokenException:               expiredToken,
	"ExpiredToken":                             expiredToken,
	kmsapi.MissingAuthenticationTokenException: unsigned,
	"MissingAuthenticationToken":               unsigned,
	kmsapi.IncompleteSignatureException:        malformedSignature,
	"IncompleteSignature":                      malformedSignature,

	kmsapi.KMSInternalException: (*failure).unavailable,
	"InternalFailure":           (*failure).unavailable,
	kmsapi.ThrottlingException: fixedText(
		"No fault rule throttled the request: it exceeded a request quota, or a queue of the server was full.",
		"Retry with backoff. `meridian throttle` shows the quotas.",
	),
	kmsapi.DependencyTimeoutException: fixedText(
		"Something that the request needs took too long, such as the generation of an RSA key on a busy machine.",
		"Retry. A seed file can create RSA keys beforehand.",
	),
	kmsapi.UnknownOperationException: fixedText(
		"The header X-Amz-Target names no operation of KMS, or the request is not a POST.",
		"Check the operation's name, and that only clients of KMS and STS use this endpoint.",
	),
	kmsapi.SerializationException: fixedText(
		"The request's body is not the JSON that the operation takes.",
		"Send one JSON object, with binary values in base64.",
	),

	kmsapi.ConflictException: fixedText("",
		"Wait until the change that the message names has ended. GetKeyRotationStatus shows a rotation in progress."),
	kmsapi.InvalidAliasNameException: fixedText("",
		"Use alias/ followed by letters, digits, slashes, underscores and hyphens."),
	kmsapi.InvalidMarkerException: fixedText(
		"The Marker is not one that this list returned.",
		"Pass the NextMarker of the previous page unchanged, with the same operation and key.",
	),
	kmsapi.InvalidGrantIdException: fixedText("", "Pass the GrantId that CreateGrant returned, not its GrantToken."),
	kmsapi.InvalidGrantTokenException: fixedText(
		"A grant token was altered, is a grant's ID, or was not issued by this server.",
		"Pass the GrantToken that CreateGrant returned, unchanged.",
	),
	kmsapi.InvalidImportTokenException: fixedText(
		"The import token was altered or is still encoded, or it was issued for another key or in another Region.",
		importAgain,
	),
	kmsapi.ExpiredImportTokenException: fixedText(
		"An import token lasts 24 hours of Region time, which `meridian clock advance` also moves.", importAgain,
	),
	kmsapi.IncorrectKeyMaterialException: fixedText(
		"A key accepts only its own key material again, and a replica only material that its primary has.",
		"Import the same bytes as before. Import new material into the primary first, as NEW_KEY_MATERIAL.",
	),

	kmsapi.CustomKeyStoreNotFoundException: fixedText(
		"A custom key store belongs to one account and one Region.",
		"Find its ID with DescribeCustomKeyStores, in the Region of the request.",
	),
	kmsapi.CustomKeyStoreInvalidStateException: fixedText("",
		"Read ConnectionState and ConnectionErrorCode with DescribeCustomKeyStores. "+
			"Its keys need a connected store, and its deletion a disconnected one."),
	kmsapi.CustomKeyStoreHasCMKsException: fixedText("",
		"Schedule the deletion of its keys, and let the waiting period pass, as with `meridian clock advance 30d`."),
}

const importAgain = "Call GetParametersForImport for this key in this Region, " +
	"and use the public key and the token of that one response."

// fixedText returns an explainer for an error code whose explanation does not depend on the request.
func fixedText(cause, next string) explainer {
	return func(*failure, context.Context) Explanation { return Explanation{Cause: cause, Next: next} }
}

// lookupTimeout limits each query of the Regions, so that one which hangs does not prevent an explanation.
const lookupTimeout = 5 * time.Second

// Of explains the outcome of a request. record is its audit record, or nil. The result is empty for a request that
// succeeded without an injected fault.
func Of(ctx context.Context, s Sources, call rules.Call, record *cloudtrail.Record) Explanation {
	f := &failure{Call: call, cluster: s.Client, doctor: s.Doctor, record: record}
	if record == nil {
		f.record = new(cloudtrail.Record)
	}
	if !call.Failed() {
		return f.explain(ctx)
	}
	f.health = f.checkHealth(ctx, s.Rules)
	return f.health.precede(f.explain(ctx))
}

// explain returns the request's own cause and step, regardless of the cluster's health.
func (f *failure) explain(ctx context.Context) Explanation {
	onlyDelayed := f.Injected == rules.Latency && f.Error != ""
	switch {
	case f.Injected != "" && !onlyDelayed:
		return f.injected()
	case f.Error == "" && f.Failed():
		return f.unavailable(ctx)
	}
	explain, ok := explainers[f.Error]
	if !ok {
		return Explanation{}
	}
	return explain(f, ctx)
}

// parameter returns the first of the named text parameters that the request has, or "".
func (f *failure) parameter(names ...string) string {
	for _, name := range names {
		if text, _ := f.record.Parameters()[name].(string); text != "" {
			return text
		}
	}
	return ""
}
