package compare

import (
	"context"
	"encoding/base64"
	"fmt"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
)

// wrap fetches import parameters and adds the token and the wrapped key material to input.
func (r *runner) wrap(ctx context.Context, region, material string, input map[string]any) (endpoint.Response, error) {
	a, err := r.request(ctx, region, step{operation: "GetParametersForImport"}, map[string]any{
		"KeyId": input["KeyId"], "WrappingAlgorithm": "RSAES_OAEP_SHA_256", "WrappingKeySpec": "RSA_2048",
	})
	if err != nil || a.Code != "" {
		return a, err
	}
	der, err := base64.StdEncoding.DecodeString(endpoint.Text(a.Output, "PublicKey"))
	if err != nil {
		return a, fmt.Errorf("%w: PublicKey is not base64", endpoint.ErrNotKMS)
	}
	wrapped, err := language.WrapMaterial(der, material)
	if err != nil {
		return endpoint.Response{Code: "unusable", Message: err.Error()}, nil
	}
	input["ImportToken"] = endpoint.Text(a.Output, "ImportToken")
	input["EncryptedKeyMaterial"] = base64.StdEncoding.EncodeToString(wrapped)
	return a, nil
}
