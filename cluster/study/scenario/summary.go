package scenario

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/responsepath"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/internal/jsonpath"
)

// maxSummaryValue is the number of characters after which a summary shortens a value with "…".
const maxSummaryValue = 48

// summaryFields lists the response fields that a summary shows by default. None of them is secret.
func summaryFields(operation string) []string {
	switch operation {
	case "CreateKey", "DescribeKey":
		return []string{"KeyMetadata.KeyId", "KeyMetadata.KeyState"}
	case "ReplicateKey":
		return []string{"ReplicaKeyMetadata.KeyState"}
	case "Encrypt", "ReEncrypt", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext":
		return []string{"CiphertextBlob"}
	case "ScheduleKeyDeletion":
		return []string{"KeyState"}
	case "GetKeyRotationStatus":
		return []string{"KeyRotationEnabled"}
	case "CreateGrant":
		return []string{"GrantId"}
	}
	return nil
}

// Summarize returns an excerpt of a Region's response to a KMS request. It contains no plaintext.
func Summarize(region, operation string, r world.Response) *ResponseSummary {
	return summarize(region, r, summaryFields(operation))
}

// fieldsOfInterest returns the fields to show in a run that reveals responses: the defaults, the
// result of a decryption, and every field that the step's "expect" lines check.
func (ra *requestAction) fieldsOfInterest(operation string) []string {
	paths := summaryFields(operation)
	if operation == "Decrypt" {
		paths = append(paths, "Plaintext")
	}
	for _, e := range ra.expected {
		// A path that ends in "#" is a length, which is not a field of the response.
		path := strings.TrimSuffix(responsepath.Canonical(operation, e.Path), ".#")
		if path != "" && !slices.Contains(paths, path) {
			paths = append(paths, path)
		}
	}
	return paths
}

// summarize quotes the response's error, or the fields at paths. Without paths, it quotes KeyId.
func summarize(region string, r world.Response, paths []string) *ResponseSummary {
	if r.Code != "" {
		return &ResponseSummary{Region: region, Text: strings.TrimSuffix(r.Code+": "+r.Text, ": "), Rejected: true}
	}
	var out any
	if json.Unmarshal(r.Output, &out) != nil {
		return &ResponseSummary{Region: region}
	}
	if len(paths) == 0 {
		paths = []string{"KeyId"}
	}
	var lines []string
	for _, path := range paths {
		v, ok := jsonpath.At(out, path)
		if !ok {
			continue
		}
		encoded, _ := json.Marshal(v) // cannot fail: v was decoded from JSON
		value := []rune(string(encoded))
		if len(value) > maxSummaryValue {
			value = append(value[:maxSummaryValue], '…')
		}
		lines = append(lines, path+": "+string(value))
	}
	return &ResponseSummary{Region: region, Text: strings.Join(lines, "\n")}
}
