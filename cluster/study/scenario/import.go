package scenario

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"strings"

	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// importAction imports key material like a client: it fetches the wrapping key with
// GetParametersForImport, wraps the material and calls ImportKeyMaterial.
type importAction struct {
	requestAction
	key string
}

// parseImport parses "import $key in REGION material NAME [Field=value...]". The key material is
// derived from NAME.
func (p *parser) parseImport(words []string) (action, error) {
	if len(words) < 5 || words[1] != "in" || words[3] != "material" {
		return nil, errors.New("usage: import $key in REGION material NAME [Field=value...]")
	}
	parsed, err := p.parseRequest(append([]string{words[2], "ImportKeyMaterial", "KeyId=" + words[0]}, words[5:]...))
	if err != nil {
		return nil, err
	}
	a := &importAction{requestAction: *parsed.(*requestAction), key: words[0]}
	a.material = words[4]
	return a, p.checkVariable(words[0])
}

// run imports key material as a client would: it fetches a wrapping key, wraps the material and sends
// ImportKeyMaterial. That request is kept in r.last, so that an "again" step can repeat it.
func (i *importAction) run(ctx context.Context, r *runner) error {
	region, _, _ := strings.Cut(i.place, "/")
	request := map[string]any{
		"KeyId": r.vars[i.key], "WrappingAlgorithm": "RSAES_OAEP_SHA_256", "WrappingKeySpec": "RSA_2048",
	}
	const defaultConsistency = ""
	place := r.expand(i.place)
	response, err := probe(ctx, r.backend, place, i.caller, "GetParametersForImport", defaultConsistency, request)
	if err != nil {
		return err
	}
	if response.Code != "" { // the step's expectations apply to an API error from either request
		return i.handleResponse(ctx, r, world.Call{Region: region, Operation: "ImportKeyMaterial"}, response)
	}
	var parameters struct{ PublicKey, ImportToken []byte }
	if err := json.Unmarshal(response.Output, &parameters); err != nil {
		return err
	}
	wrapped, err := language.WrapMaterial(parameters.PublicKey, i.material)
	if err != nil {
		return err
	}
	in := map[string]any{"ExpirationModel": "KEY_MATERIAL_DOES_NOT_EXPIRE"}
	maps.Copy(in, i.resolveInput(r.vars)) // the step's fields override the default
	in["ImportToken"] = base64.StdEncoding.EncodeToString(parameters.ImportToken)
	in["EncryptedKeyMaterial"] = base64.StdEncoding.EncodeToString(wrapped)
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	r.last = newCall(region, i.caller, "ImportKeyMaterial", body)
	r.last.Invocation = r.newInvocationID()
	return i.send(ctx, r, r.last)
}
