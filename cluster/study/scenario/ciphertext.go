package scenario

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/internal/jsonpath"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// savedCiphertext is a ciphertext captured by a "save" line, with its expected plaintext and the
// parameters needed to decrypt it.
type savedCiphertext struct {
	caller       string // the account or IAM role that encrypted
	key          arn.Key
	keyName      any // the key as the request named it
	blob         string
	plaintext    string // base64; empty if no response has revealed it
	context      any
	algorithm    any  // nil unless the request specified one, as asymmetric keys require
	encapsulated bool // from Encapsulate, which Decapsulate reverses
}

// save stores value, the field at the canonical path capture.path of the decoded response to req, in the scenario
// variable capture.name. It also tracks ciphertexts and newly created keys for later checks.
func (r *runner) save(capture capture, value any, req world.Call, response any) {
	r.vars[capture.name] = value
	switch {
	case strings.HasSuffix(capture.path, "CiphertextBlob"):
		c := r.newCiphertext(fmt.Sprint(value), req, response)
		r.ciphers[c.blob] = c
		if req.Operation == "Encrypt" || req.Operation == "GenerateDataKey" {
			r.invariantCiphers[capture.name] = c
		}
	case req.Operation == "CreateKey" && (capture.path == "KeyMetadata.KeyId" || capture.path == "KeyMetadata.Arn"):
		id := bareKeyID(fmt.Sprint(value))
		r.keys = append(r.keys, createdKey{capture.name, id, req.Account})
		if r.report.Keys[id] == "" { // reports name a key by the first variable that it was saved in
			r.report.Keys[id] = capture.name
			r.audience.KeyCreated(id, capture.name[1:]) // without the "$"
		}
	}
}

// newCiphertext describes blob, a ciphertext in the decoded response to req.
func (r *runner) newCiphertext(blob string, req world.Call, response any) savedCiphertext {
	var in map[string]any
	_ = json.Unmarshal(req.Input, &in)                // cannot fail: the runner marshalled this input
	key, _ := arn.ParseKey(textAt(response, "KeyId")) // every such response has the key's ARN
	algorithm := cmp.Or(in["EncryptionAlgorithm"], in["DestinationEncryptionAlgorithm"], in["EncapsulationAlgorithm"])
	return savedCiphertext{
		caller:  cmp.Or(req.RoleARN, req.Account),
		key:     key,
		keyName: cmp.Or(in["KeyId"], in["DestinationKeyId"]),
		blob:    blob,
		plaintext: cmp.Or(
			textAt(in, "Plaintext"),
			plaintextOf(response),
			r.ciphers[textAt(in, "CiphertextBlob")].plaintext, // the source of ReEncrypt
		),
		context:      cmp.Or(in["EncryptionContext"], in["DestinationEncryptionContext"]),
		algorithm:    algorithm,
		encapsulated: req.Operation == "Encapsulate",
	}
}

// plaintextOf returns the plaintext in a decoded response, or "" if it has none.
func plaintextOf(out any) string {
	return cmp.Or(textAt(out, "Plaintext"), textAt(out, "PrivateKeyPlaintext"), textAt(out, "SharedSecret"))
}

// textAt returns the string at a path in decoded JSON, or "" if there is none.
func textAt(v any, path string) string {
	field, _ := jsonpath.At(v, path)
	text, _ := field.(string)
	return text
}

// ciphertext returns the ciphertext that the named variable holds.
func (r *runner) ciphertext(name string) (savedCiphertext, error) {
	blob, _ := r.vars[name].(string)
	c, ok := r.ciphers[blob]
	if !ok {
		return c, fmt.Errorf("%s is not a saved CiphertextBlob, PrivateKeyCiphertextBlob or SharedSecretCiphertextBlob",
			name)
	}
	return c, nil
}

// ciphertextIn returns the saved ciphertext that a request decrypts, or the zero value.
func (r *runner) ciphertextIn(req world.Call) savedCiphertext {
	var in any
	_ = json.Unmarshal(req.Input, &in) // a request without input has no ciphertext
	return r.ciphers[cmp.Or(textAt(in, "CiphertextBlob"), textAt(in, "SharedSecretCiphertextBlob"))]
}

// bareKeyID extracts the key ID from a key ARN. A plain key ID is returned unchanged.
func bareKeyID(id string) string { return id[strings.LastIndexByte(id, '/')+1:] }

// decrypt decrypts the ciphertext in the given Region or node. It returns "" if the plaintext
// matches, and a description of the failure otherwise.
func (s savedCiphertext) decrypt(ctx context.Context, b world.Backend, place string) (string, error) {
	response, err := s.send(ctx, b, place)
	if err != nil {
		return "", err
	}
	return s.verify(response)
}

// send sends the request that decrypts the ciphertext to a Region or node.
//
// It names the key as the original request did, because a key policy may require that alias. In another Region, that
// alias or ARN may not be the replica's, so send then tries the replica's own ARN.
func (s savedCiphertext) send(ctx context.Context, b world.Backend, place string) (world.Response, error) {
	response, err := s.sendWithKey(ctx, b, place, s.keyName)
	replica := s.key
	replica.Region, _, _ = strings.Cut(place, "/")
	mayHaveReplica := arn.IsMultiRegion(s.key.ID) && replica.Region != s.key.Region
	wrongName := response.Code == kmsapi.NotFoundException || response.Code == kmsapi.IncorrectKeyException
	if err != nil || s.algorithm == nil || !mayHaveReplica || !wrongName {
		return response, err
	}
	return s.sendWithKey(ctx, b, place, replica.String())
}

// sendWithKey sends Decrypt or Decapsulate. It includes keyName only if the original request had an algorithm.
func (s savedCiphertext) sendWithKey(
	ctx context.Context, b world.Backend, place string, keyName any,
) (world.Response, error) {
	if s.encapsulated {
		return probe(ctx, b, place, s.caller, "Decapsulate", "", map[string]any{
			"SharedSecretCiphertextBlob": s.blob,
			"KeyId":                      keyName,
			"EncapsulationAlgorithm":     s.algorithm,
		})
	}
	in := map[string]any{"CiphertextBlob": s.blob}
	if s.context != nil {
		in["EncryptionContext"] = s.context
	}
	if s.algorithm != nil { // the key may be asymmetric, and then the ciphertext does not identify it
		in["KeyId"], in["EncryptionAlgorithm"] = keyName, s.algorithm
	}
	return probe(ctx, b, place, s.caller, "Decrypt", "", in)
}

// verify describes what is wrong with the response to send, or returns "".
func (s savedCiphertext) verify(response world.Response) (string, error) {
	if response.Code != "" {
		return formatOutcome(response), nil
	}
	var out any
	if err := json.Unmarshal(response.Output, &out); err != nil {
		return "", err
	}
	if s.plaintext != "" && plaintextOf(out) != s.plaintext {
		return "Decrypt returned the wrong plaintext", nil
	}
	return "", nil
}

// probe sends one of the runner's own requests to a Region or node. Its User-Agent,
// [world.ProbeAgent], distinguishes it from the requests written in the scenario.
func probe(
	ctx context.Context, b world.Backend, place, caller, operation, consistency string, in map[string]any,
) (world.Response, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return world.Response{}, err
	}
	c := newCall(place, caller, operation, body)
	c.Consistency = consistency
	c.Agent = world.ProbeAgent
	return b.Call(ctx, c)
}
