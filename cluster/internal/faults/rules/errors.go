package rules

import (
	"cmp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// messages holds the default error messages: for the KMS errors that applications commonly handle,
// and for AWS's "common errors", which the KMS service model does not list. {key} is a placeholder
// for the key's ARN.
var messages = map[string]string{
	kmsapi.AccessDeniedException: "User: arn:{partition}:iam::{account}:root is not authorized to perform: " +
		"kms:{operation} on resource: {key} because no resource-based policy allows the kms:{operation} action",
	kmsapi.AlreadyExistsException: "{key} already exists",
	kmsapi.DependencyTimeoutException: "The system timed out while trying to fulfill the request. " +
		"You can retry the request.",
	kmsapi.DisabledException:            "{key} is disabled.",
	kmsapi.DryRunOperationException:     "The request would have succeeded, but the DryRun option is set.",
	kmsapi.ExpiredTokenException:        "The security token included in the request is expired",
	kmsapi.IncompleteSignatureException: "The request signature does not conform to AWS standards.",
	kmsapi.IncorrectKeyException: "The key ID in the request does not identify a CMK that can perform this " +
		"operation.",
	kmsapi.InvalidCiphertextException: "", // AWS sends no message
	kmsapi.InvalidSignatureException: "The request signature we calculated does not match the signature you " +
		"provided. " +
		"Check your AWS Secret Access Key and signing method. Consult the service documentation for details.",
	kmsapi.KMSInternalException: "The request was rejected because of an internal failure. " +
		"The request can be retried.",
	kmsapi.KMSInvalidStateException: "{key} is pending deletion.",
	kmsapi.KeyUnavailableException: "The request was rejected because the specified KMS key was not available. " +
		"You can retry the request.",
	kmsapi.LimitExceededException:              "The request was rejected because a quota was exceeded.",
	kmsapi.MissingAuthenticationTokenException: "Missing Authentication Token",
	kmsapi.NotAuthorizedException:              "You do not have permission to perform this action.",
	kmsapi.NotFoundException:                   "Key '{key}' does not exist",
	kmsapi.SerializationException:              "",
	kmsapi.ThrottlingException: "You have exceeded the rate at which you may call KMS. " +
		"Reduce the frequency of your calls.",
	kmsapi.UnknownOperationException:   "",
	kmsapi.UnrecognizedClientException: "The security token included in the request is invalid.",
	kmsapi.ValidationException: "The input fails to satisfy the constraints specified by an AWS " +
		"service.",
}

// commonErrors holds the errors that AWS lists as common to all services under names that Meridian
// itself never returns. It is read-only.
var commonErrors = map[string]struct {
	status  int
	message string
}{
	"IncompleteSignature": {400, "The request signature is incomplete."},
	"InternalFailure": {
		500, "The request processing has failed because of an unknown error, exception or failure.",
	},
	"InvalidAction":                  {400, "The requested operation is invalid."},
	"InvalidClientTokenId":           {403, "The security token included in the request is invalid."},
	"InvalidParameterCombination":    {400, "The request has parameters that must not be used together."},
	"InvalidParameterValue":          {400, "A parameter has an invalid value."},
	"InvalidQueryParameter":          {400, "A query parameter is invalid."},
	"MalformedHttpRequestException":  {400, "The HTTP request is malformed."},
	"MalformedQueryString":           {404, "The query string is malformed."},
	"MissingAction":                  {400, "The request names no operation."},
	"MissingAuthenticationToken":     {403, "Missing Authentication Token"},
	"MissingParameter":               {400, "A required parameter is missing."},
	"NotAuthorized":                  {400, "You do not have permission to perform this action."},
	"OptInRequired":                  {403, "The AWS access key ID needs a subscription for the service."},
	"RequestAbortedException":        {400, "The request was aborted."},
	"RequestEntityTooLargeException": {413, "The request is too large."},
	"RequestExpired":                 {400, "Request has expired."},
	"RequestTimeoutException":        {408, "Reading the request timed out."},
	"ServiceUnavailable":             {503, "The request has failed due to a temporary failure of the server."},
	"ValidationError":                {400, "The input fails to satisfy the constraints specified by an AWS service."},
}

// knownError reports whether code is a common error or an error of any operation.
func knownError(code string) bool {
	for op := range kmsapi.Operations() {
		if slices.Contains(op.Errors, code) {
			return true
		}
	}
	_, own := messages[code]
	_, common := commonErrors[code]
	return own || common
}

// APIError returns the error with which the rule responds to req, or nil if its effect is not an
// error response.
func (r *Rule) APIError(req *Request) *kmsapi.Error {
	code := cmp.Or(r.Error, kmsapi.KMSInternalException)
	switch {
	case r.Effect == Throttle:
		code = kmsapi.ThrottlingException
	case r.Effect == Error, r.Effect == Outage && cmp.Or(r.Mode, ModeFail) == ModeFail:
	default:
		return nil
	}
	if common, ok := commonErrors[code]; ok {
		return &kmsapi.Error{Code: code, Message: cmp.Or(r.Message, common.message), Status: common.status}
	}
	return &kmsapi.Error{Code: code, Message: cmp.Or(r.Message, defaultMessage(code, req))}
}

func defaultMessage(code string, req *Request) string {
	message, ok := messages[code]
	if !ok {
		return "The request was rejected with " + code + "."
	}
	partition, account := arn.PartitionOf(req.Region), cmp.Or(req.Account, "000000000000")
	resource := "*"
	if keys := req.Fields.keys(); len(keys) > 0 {
		k := keys[0]
		if !k.isAlias() {
			k.name = "key/" + k.name
		} else if code == kmsapi.NotFoundException {
			message = "Alias {key} is not found."
		}
		region := cmp.Or(k.region, req.Region)
		owner := cmp.Or(k.account, account)
		resource = strings.Join([]string{"arn", partition, "kms", region, owner, k.name}, ":")
	}
	return strings.NewReplacer(
		"{key}", resource, "{partition}", partition, "{account}", account, "{operation}", req.Operation,
	).Replace(message)
}
