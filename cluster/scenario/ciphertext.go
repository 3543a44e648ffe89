package scenario

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/scenario/language"
	"github.com/meridian-kms/meridian/cluster/scenario/world"
)

// savedCiphertext is a ciphertext captured by a "save" line, with its expected plaintext and the
// parameters needed to decrypt it.
type savedCiphertext struct {
	account   string
	key       any // set only if Encrypt specified an algorithm, as asymmetric keys require
	blob      any
	plaintext any
	context   any
	algorithm any
}

// save stores value, the field at s.path of the decoded response to req, in the scenario variable s.name. Two
// kinds of value are also tracked for later checks. For a ciphertext, r.ciphers holds what is needed to decrypt
// and verify it, and r.cipherKeys the ID of its key. A newly created key is added to r.keys.
func (r *runner) save(s capture, value any, req world.Call, response any) {
	r.vars[s.name] = value
	var in map[string]any
	_ = json.Unmarshal(req.Input, &in) // cannot fail: the runner marshalled this input
	switch {
	case req.Operation == "Encrypt" && s.path == "CiphertextBlob":
		c := savedCiphertext{
			account:   req.Account,
			blob:      value,
			plaintext: in["Plaintext"],
			context:   in["EncryptionContext"],
			algorithm: in["EncryptionAlgorithm"],
		}
		if c.algorithm != nil { // the key may be asymmetric, and then Decrypt needs its ID
			c.key = in["KeyId"]
		}
		r.ciphers[s.name] = c
		r.cipherKeys[s.name] = responseKeyID(response)
	case req.Operation == "GenerateDataKey" && s.path == "CiphertextBlob":
		plaintext, _ := language.At(response, "Plaintext")
		r.ciphers[s.name] = savedCiphertext{
			account:   req.Account,
			blob:      value,
			plaintext: plaintext,
			context:   in["EncryptionContext"],
		}
		r.cipherKeys[s.name] = responseKeyID(response)
	case req.Operation == "CreateKey" && (s.path == "KeyMetadata.KeyId" || s.path == "KeyMetadata.Arn"):
		id := bareKeyID(fmt.Sprint(value))
		r.keys = append(r.keys, createdKey{s.name, id, req.Account})
		if r.report.Keys[id] == "" { // reports name a key by the first variable that it was saved in
			r.report.Keys[id] = s.name
			r.audience.Made(id, s.name[1:]) // announce the key to an interactive viewer, without the "$"
		}
	}
}

// responseKeyID returns the key ID from the KeyId field of a decoded response.
func responseKeyID(out any) string {
	v, _ := language.At(out, "KeyId")
	return bareKeyID(fmt.Sprint(v))
}

// bareKeyID extracts the key ID from a key ARN. A plain key ID is returned unchanged.
func bareKeyID(id string) string { return id[strings.LastIndexByte(id, '/')+1:] }

// decrypt decrypts the ciphertext in the given Region or node. It returns "" if the plaintext
// matches, and a description of the failure otherwise.
func (s savedCiphertext) decrypt(ctx context.Context, w world.World, place string) (string, error) {
	in := map[string]any{"CiphertextBlob": s.blob}
	optional := map[string]any{"KeyId": s.key, "EncryptionContext": s.context, "EncryptionAlgorithm": s.algorithm}
	for name, v := range optional {
		if v != nil {
			in[name] = v
		}
	}
	a, err := probe(ctx, w, place, s.account, "Decrypt", "", in)
	if err != nil {
		return "", err
	}
	if a.Code != "" {
		return formatOutcome(a), nil
	}
	var out struct{ Plaintext any }
	if err := json.Unmarshal(a.Output, &out); err != nil {
		return "", err
	}
	if !language.Equal(out.Plaintext, s.plaintext) {
		return "Decrypt returned the wrong plaintext", nil
	}
	return "", nil
}

// probe sends one of the runner's own requests to a Region or node. Its User-Agent,
// [world.ProbeAgent], distinguishes it from the requests written in the scenario.
func probe(
	ctx context.Context, w world.World, place, account, operation, consistency string, in map[string]any,
) (world.Response, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return world.Response{}, err
	}
	region, _, isNode := strings.Cut(place, "/")
	c := world.Call{
		Region:      region,
		Account:     account,
		Operation:   operation,
		Input:       body,
		Consistency: consistency,
		Agent:       world.ProbeAgent,
	}
	if isNode {
		c.Node = place
	}
	return w.Call(ctx, c)
}
