package requestgen

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/keyimport"
	"github.com/meridian-kms/meridian/internal/jsonpath"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const day = 24 * time.Hour

// wrappingParameters are those of GetParametersForImport.
var wrappingParameters = object{"WrappingAlgorithm": "RSAES_OAEP_SHA_256", "WrappingKeySpec": "RSA_2048"}

// chooseMaterial returns the number of the material to import. Number 0 is the one that [Generator.Create] imports.
func (b *builder) chooseMaterial() int {
	latest, _ := b.key.latestMaterial()
	switch b.step.Variant {
	case NewMaterial:
		return latest + 1
	case LatestMaterial:
		return latest
	case AnyMaterial:
		return b.random.IntN(latest + 1)
	}
	if b.unusual(0.6) {
		return oneOf(b, 1, 1, 2)
	}
	return 0
}

// importMaterial imports the key's material number n. It usually reuses the Region's import parameters until they
// expire, because each request for them generates an RSA key.
func (b *builder) importMaterial(ctx context.Context, n int) Response {
	hasVariant := b.step.Variant != 0
	expires := b.unusual(0.3) || (hasVariant && b.chance(0.15))
	parameters := b.key.importParameters(b.Region)
	if !parameters.OK || expires || b.unusual(0.8) {
		in := object{"KeyId": b.key.ID}
		maps.Copy(in, wrappingParameters)
		parameters = b.g.Send(ctx, Request{b.Account, b.Region, "GetParametersForImport", in})
		if !parameters.OK {
			return parameters
		}
		b.key.setImportParameters(b.Region, parameters)
	}
	material := sha256.Sum256(fmt.Append(nil, b.key.ID, n)) // the same in every Region
	copy(material[:], b.g.Canary)
	wrapped, err := wrap(material[:], parameters.Text("PublicKey"))
	if err != nil {
		return Response{}
	}
	in := b.Input
	in["EncryptedKeyMaterial"] = wrapped
	in["ImportToken"] = parameters.Text("ImportToken")
	in["ExpirationModel"] = "KEY_MATERIAL_DOES_NOT_EXPIRE"
	if hasVariant && b.chance(0.3) {
		in["KeyMaterialDescription"] = b.step.Text
	}
	if b.step.Variant == NewMaterial || (n > 0 && b.unusual(0.6)) {
		in["ImportType"] = "NEW_KEY_MATERIAL"
	}
	if expires {
		validTo, _ := jsonpath.At(parameters.Output, "ParametersValidTo")
		seconds, _ := validTo.(float64)
		regionTime := seconds - day.Seconds() // new parameters are valid for a day
		in["ExpirationModel"] = "KEY_MATERIAL_EXPIRES"
		in["ValidTo"] = regionTime + oneOf(b, -time.Hour, 3*time.Second, 30*time.Minute, 20*day).Seconds()
	}
	response := b.send(ctx)
	if response.OK && b.step.Variant == NewMaterial {
		b.key.addMaterial(n, response.Text("KeyMaterialId"))
	}
	if response.Code == kmsapi.ExpiredImportTokenException {
		b.key.setImportParameters(b.Region, Response{})
	}
	return response
}

// wrap encrypts key material with a public key from GetParametersForImport.
func wrap(material []byte, publicKey string) ([]byte, error) {
	der, err := base64.StdEncoding.DecodeString(publicKey)
	if err != nil {
		return nil, err
	}
	return keyimport.Wrap(der, material)
}
