package keyengine

import (
	"encoding/hex"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	modelExpires = kmsapi.ExpirationModelType("KEY_MATERIAL_EXPIRES")
	modelForever = kmsapi.ExpirationModelType("KEY_MATERIAL_DOES_NOT_EXPIRE")

	// maxImportValidity is how far in the future ValidTo may be, in milliseconds.
	maxImportValidity = 365 * day
)

// ImportKeyMaterial is the command that imports customer-supplied key material. The server decodes
// the import token and unwraps the material before submitting it.
type ImportKeyMaterial struct {
	Request      *kmsapi.ImportKeyMaterialRequest
	TokenExpires int64         // Region time, in Unix milliseconds; 0 if the token is invalid
	Material     NewMaterial   // the ID is a hash of the key ID and the material
	Public       []byte        // DER public key, for asymmetric keys
	Unusable     *kmsapi.Error // token or unwrapping error, returned after the key checks pass
}

func (c ImportKeyMaterial) decide(d *draft) (any, error) {
	t, err := d.importable(d.facts, "ImportKeyMaterial", c.Request.KeyId)
	if err != nil {
		return nil, err
	}
	settings, err := t.importSettings(d.facts.Now, c.Request)
	if err != nil {
		return nil, err
	}
	switch named := val(c.Request.KeyMaterialId); {
	case c.TokenExpires != 0 && d.facts.Now >= c.TokenExpires:
		return nil, apiError(kmsapi.ExpiredImportTokenException, "The import token has expired. Use GetParametersForImport to get another.")
	case c.Unusable != nil:
		return nil, c.Unusable
	case c.Material.ID.IsZero():
		return nil, apiError(kmsapi.KMSInternalException, "A concurrent change interfered with the import. Retry the request.")
	case named != "" && named != c.Material.ID.String():
		return nil, wrongMaterialError(named)
	}
	settings.ID, t.other = c.Material.ID, c.Material.ID.String()
	if c.Request.KeyMaterialDescription == nil {
		settings.Description = t.local.ImportOf(settings.ID).Description
	}
	if d.Level() >= Level12 {
		settings.Public = c.Public
	}
	if err := d.runFamily(t, family.ImportMaterial{Import: settings, New: t.importsNew(c.Request)}, c.Material); err != nil {
		return nil, err
	}
	return &kmsapi.ImportKeyMaterialResponse{KeyId: new(t.arn), KeyMaterialId: t.responseMaterialID(settings.ID)}, nil
}

// importable resolves a key, authorizes op and checks the key state, as View.manage does. It also
// requires the key's origin to be EXTERNAL.
func (v *View) importable(f Facts, op string, id *string) (*target, error) {
	t, err := v.manage(f, op, id)
	if err != nil {
		return nil, err
	}
	return t, t.checkOriginAllows(op)
}

// importSettings validates an ImportKeyMaterial request and returns the material's expiration and
// description.
func (t *target) importSettings(now int64, in *kmsapi.ImportKeyMaterialRequest) (family.Import, error) {
	symmetric := t.checkRotatable() == nil
	switch {
	case !symmetric && (in.ImportType != nil || in.KeyMaterialId != nil || in.KeyMaterialDescription != nil):
		return family.Import{}, apiError(kmsapi.ValidationException, "ImportType, KeyMaterialId and KeyMaterialDescription are only valid for symmetric encryption keys.")
	case in.KeyMaterialId != nil && string(val(in.ImportType)) == "NEW_KEY_MATERIAL":
		return family.Import{}, apiError(kmsapi.ValidationException, "KeyMaterialId is not valid with ImportType NEW_KEY_MATERIAL.")
	}
	settings := family.Import{Description: val(in.KeyMaterialDescription)}
	if in.ExpirationModel != nil && *in.ExpirationModel == modelForever {
		if in.ValidTo != nil {
			return family.Import{}, apiError(kmsapi.ValidationException, "ValidTo is not valid with ExpirationModel %s.", modelForever)
		}
		return settings, nil
	}
	if in.ValidTo == nil {
		return family.Import{}, apiError(kmsapi.ValidationException, "A validTo date must be set if the ExpirationModel is %s", modelExpires)
	}
	settings.Expires, settings.ValidTo = true, int64(*in.ValidTo)
	switch {
	case settings.ValidTo <= now:
		return family.Import{}, apiError(kmsapi.ValidationException, "ValidTo must be in the future")
	case settings.ValidTo > now+maxImportValidity:
		return family.Import{}, apiError(kmsapi.ValidationException, "ValidTo must be within 365 days.")
	}
	return settings, nil
}

// importsNew reports whether the request's explicit or default ImportType is NEW_KEY_MATERIAL.
func (t *target) importsNew(in *kmsapi.ImportKeyMaterialRequest) bool {
	if in.ImportType != nil {
		return *in.ImportType == "NEW_KEY_MATERIAL"
	}
	return len(t.local.Shared.Materials) == 0 && in.KeyMaterialId == nil
}

// responseMaterialID returns the KeyMaterialId response field, which is nil for key specs that do
// not support rotation.
func (t *target) responseMaterialID(id family.MaterialID) *string {
	if id.IsZero() || t.checkRotatable() != nil {
		return nil
	}
	return new(id.String())
}

// DeleteImportedKeyMaterial is the command that erases imported key material in this Region.
type DeleteImportedKeyMaterial struct {
	Request *kmsapi.DeleteImportedKeyMaterialRequest
}

func (c DeleteImportedKeyMaterial) decide(d *draft) (any, error) {
	t, err := d.importable(d.facts, "DeleteImportedKeyMaterial", c.Request.KeyId)
	if err != nil {
		return nil, err
	}
	id := t.local.Shared.Current
	if named := c.Request.KeyMaterialId; named != nil {
		if !t.hasMaterialID(*named) {
			return nil, apiError(kmsapi.NotFoundException, "Key material %s of %s does not exist", *named, t.arn)
		}
		_, _ = hex.Decode(id[:], []byte(*named)) // cannot fail: the string matched a known material ID
	}
	out := &kmsapi.DeleteImportedKeyMaterialResponse{KeyId: new(t.arn)}
	if t.holds(id) { // report an ID only if material is actually deleted
		out.KeyMaterialId = t.responseMaterialID(id)
	}
	return out, d.runFamily(t, family.DeleteMaterial{Material: id})
}

// ImportParameters identifies the key for which GetParametersForImport issues a wrapping key and
// token.
type ImportParameters struct {
	Ref Ref
	ARN string
}

// GetParametersForImport validates and authorizes the request and returns its key. The caller
// generates the wrapping key and import token.
func (v *View) GetParametersForImport(f Facts, in *kmsapi.GetParametersForImportRequest) (*ImportParameters, error) {
	t, err := v.importable(f, "GetParametersForImport", in.KeyId)
	if err != nil {
		return nil, err
	}
	if err := t.checkWrapping(string(val(in.WrappingAlgorithm)), string(val(in.WrappingKeySpec))); err != nil {
		return nil, err
	}
	return &ImportParameters{Ref: t.ref, ARN: t.arn}, nil
}

// checkWrapping rejects a wrapping algorithm and wrapping key spec that are incompatible with each
// other or with the key's spec.
func (t *target) checkWrapping(algorithm, wrapper string) error {
	const sm2, pkcs1 = "SM2", "RSAES_PKCS1_V1_5"
	direct := algorithm == "RSAES_OAEP_SHA_1" || algorithm == "RSAES_OAEP_SHA_256"
	spec := t.local.Shared.Spec
	unsupported := func(format string, args ...any) error {
		return apiError(kmsapi.UnsupportedOperationException, format, args...)
	}
	w, _ := keyspec.Lookup(wrapper)
	switch {
	case !w.In(t.view.place.Partition):
		return unsupported("WrappingKeySpec %s is not supported in this Region.", wrapper)
	case algorithm == pkcs1:
		return unsupported("WrappingAlgorithm %s is not supported any more.", algorithm)
	case (algorithm == "SM2PKE") != (wrapper == sm2):
		return unsupported("WrappingAlgorithm %s is not valid with WrappingKeySpec %s.", algorithm, wrapper)
	case direct && (spec == "RSA_2048" || spec == "RSA_3072" || spec == "RSA_4096"):
		return unsupported("WrappingAlgorithm %s cannot wrap material of key spec %s.", algorithm, spec)
	case direct && wrapper == "RSA_2048" && spec == "ECC_NIST_P521":
		return unsupported("WrappingAlgorithm %s with WrappingKeySpec %s cannot wrap material of key spec %s.", algorithm, wrapper, spec)
	}
	return nil
}

// ImportTarget returns the key and key spec of an ImportKeyMaterial request, which the caller needs
// to parse the material. Decide checks the key state later.
func (v *View) ImportTarget(f Facts, in *kmsapi.ImportKeyMaterialRequest) (Ref, string, error) {
	return v.Resolve(f, "ImportKeyMaterial", val(in.KeyId))
}

// importExpired reports whether imported material that the key needs has expired but has not been
// erased yet.
func (t *target) importExpired(now int64) bool {
	for _, m := range t.local.Imports {
		if m.Expires && m.ValidTo <= now && t.local.Shared.Permanent(m.ID) {
			return true
		}
	}
	return false
}

// describeImports sets ExpirationModel and ValidTo in the key's metadata from the earliest
// expiration of its imported materials.
func (t *target) describeImports(m *kmsapi.KeyMetadata) {
	if !t.local.Shared.External() {
		return
	}
	for _, id := range t.local.Held {
		if !t.local.Shared.Permanent(id) {
			continue
		}
		imported := t.local.ImportOf(id)
		switch {
		case !imported.Expires && m.ExpirationModel == nil:
			m.ExpirationModel = new(modelForever)
		case imported.Expires && (m.ValidTo == nil || imported.ValidTo < int64(*m.ValidTo)):
			m.ExpirationModel, m.ValidTo = new(modelExpires), timestamp(imported.ValidTo)
		}
	}
}

// describeImport adds the fields specific to imported material to a ListKeyRotations entry.
func (t *target) describeImport(e *kmsapi.RotationsListEntry, id family.MaterialID) {
	r := &t.local.Shared
	if !r.External() {
		return
	}
	if id == r.Pending {
		e.KeyMaterialState = new(kmsapi.KeyMaterialState("PENDING_MULTI_REGION_IMPORT_AND_ROTATION"))
		if !r.Multi || family.HeldByAllMembers(t.view.place.Region, t.local, id) {
			e.KeyMaterialState = new(kmsapi.KeyMaterialState("PENDING_ROTATION"))
		}
	}
	imported := t.local.ImportOf(id)
	if imported.Description != "" {
		e.KeyMaterialDescription = new(imported.Description)
	}
	e.ImportState = new(kmsapi.ImportStatePendingImport)
	if !t.holds(id) {
		return
	}
	e.ImportState, e.ExpirationModel = new(kmsapi.ImportStateImported), new(modelForever)
	if imported.Expires {
		e.ExpirationModel, e.ValidTo = new(modelExpires), timestamp(imported.ValidTo)
	}
}

func (t *target) holds(id family.MaterialID) bool { return slices.Contains(t.local.Held, id) }

// hasMaterialID reports whether the hexadecimal key material ID name is associated with the key.
func (t *target) hasMaterialID(name string) bool {
	return slices.ContainsFunc(t.local.Shared.Materials, func(m family.Material) bool { return m.ID.String() == name })
}
