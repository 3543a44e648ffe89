package keyengine

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// MaxGrantsPerKey is the maximum number of grants for one key in a Region.
const MaxGrantsPerKey = 50_000

// Grant is the stored form of a KMS grant. Grants are not replicated between related multi-Region
// keys.
type Grant struct {
	CreatedAt  int64    `cbor:"1,keyasint"`
	Issuer     string   `cbor:"2,keyasint"` // account that created the grant
	Grantee    string   `cbor:"3,keyasint"` // principal ARN or service name
	Retiring   string   `cbor:"4,keyasint,omitempty"`
	Operations []string `cbor:"5,keyasint"`           // in request order, without duplicates
	Equals     []Pair   `cbor:"6,keyasint,omitempty"` // EncryptionContextEquals, sorted by name
	Subset     []Pair   `cbor:"7,keyasint,omitempty"` // EncryptionContextSubset, sorted by name
	Name       string   `cbor:"8,keyasint,omitempty"`
	SourceARN  string   `cbor:"9,keyasint,omitempty"` // SourceArn constraint for service callers
	GranteeID  string   `cbor:"10,keyasint,omitempty"`
	RetiringID string   `cbor:"11,keyasint,omitempty"`
	// GranteeField and RetiringField say in which of its two request fields a service was named: "Principal" or
	// "ServicePrincipal". They are empty for other principals, and in grants from before feature level 19.
	GranteeField  string `cbor:"12,keyasint,omitempty"`
	RetiringField string `cbor:"13,keyasint,omitempty"`
}

// IssuedBy reports whether a principal of the given account created the grant.
func (g *Grant) IssuedBy(account string) bool { return g.Issuer == account }

// GrantRef identifies a grant within a Region.
type GrantRef struct {
	Key Ref
	ID  string // 64 hexadecimal digits
}

// validGrantID reports whether id consists of 64 lower-case hexadecimal digits.
func validGrantID(id string) bool {
	if len(id) != 64 {
		return false
	}
	for _, c := range []byte(id) {
		if (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return false
		}
	}
	return true
}

// CreateGrant is the command that creates a grant. GrantID must be newly generated; it is used only
// for an unnamed grant, because a named grant's ID is derived from its parameters. The reply has no
// grant token: the server mints a new one for each response.
type CreateGrant struct {
	Request *kmsapi.CreateGrantRequest
	GrantID string
}

func (c CreateGrant) decide(d *draft) (any, error) {
	t, err := d.resolveAndCheck(d.facts, "CreateGrant", c.Request.KeyId)
	if err != nil {
		return nil, err
	}
	g, err := d.newGrant(t, c.Request)
	if err != nil {
		return nil, err
	}
	id, exists := d.findNamedGrant(t.ref, &g)
	if !exists {
		id, err = d.newGrantID(t, &g, c.GrantID)
		if err != nil {
			return nil, err
		}
	}
	if err := dryRun(c.Request.DryRun); err != nil {
		return nil, err
	}
	if !exists {
		d.emit(GrantCreated{Account: t.ref.Account, KeyID: t.ref.KeyID, GrantID: id, Grant: g})
	}
	return &kmsapi.CreateGrantResponse{GrantId: new(id), KeyOrigin: new(kmsapi.OriginType(t.local.Record.Origin))}, nil
}

// newGrantID returns the ID under which to store g: generated, or for a named grant an ID derived
// from its parameters. It fails if the key has reached its grant quota or the ID is in use.
func (d *draft) newGrantID(t *target, g *Grant, generated string) (string, error) {
	if !validGrantID(generated) {
		panic("keyengine: CreateGrant with a malformed id: " + generated)
	}
	id := generated
	if g.Name != "" {
		id = namedGrantID(t.arn, g)
	}
	if counter(d.rows, grantCount(t.ref)) >= MaxGrantsPerKey {
		return "", apiError(kmsapi.LimitExceededException,
			"%s has reached the quota of %d grants per key.", t.arn, MaxGrantsPerKey)
	}
	if _, taken := d.Grant(GrantRef{t.ref, id}); taken {
		return "", apiError(kmsapi.KMSInternalException, "The generated grant ID is already in use. Retry the request.")
	}
	return id, nil
}

// dryRun returns DryRunOperationException if the request's DryRun flag is set.
func dryRun(requested *bool) error {
	if !val(requested) {
		return nil
	}
	return apiError(kmsapi.DryRunOperationException, "The request would have succeeded, but the DryRun option is set.")
}

// newGrant validates a CreateGrant request and builds the grant.
func (d *draft) newGrant(t *target, in *kmsapi.CreateGrantRequest) (Grant, error) {
	grantee, retiring, err := d.grantPrincipals(in)
	if err != nil {
		return Grant{}, err
	}
	g := Grant{
		CreatedAt:  d.facts.Now,
		Issuer:     d.facts.Caller.Account,
		Grantee:    grantee,
		GranteeID:  d.idOf(grantee),
		Retiring:   retiring,
		RetiringID: d.idOf(retiring),
		Name:       val(in.Name),

		GranteeField:  serviceField(grantee, in.GranteeServicePrincipal),
		RetiringField: serviceField(retiring, in.RetiringServicePrincipal),
	}
	if in.Constraints != nil {
		g.SourceARN = val(in.Constraints.SourceArn)
	}
	spec, _ := keyspec.Lookup(t.local.Record.Spec)
	g.Equals, g.Subset, err = grantConstraints(in.Constraints, spec)
	if err != nil {
		return Grant{}, err
	}
	g.Operations, err = grantOperations(in.Operations, spec, t.local.Record.Usage)
	return g, err
}

// checkPrincipal rejects a name that is not a valid principal ARN in this partition.
func (v *View) checkPrincipal(f Facts, name string) error {
	p, err := arn.ParsePrincipal(name)
	if err != nil || p.Partition != v.place.Partition {
		return invalidPrincipal(name)
	}
	// A session's ARN omits the path of its role.
	hasPath := strings.HasPrefix(p.Resource, "assumed-role/") && strings.Count(p.Resource, "/") > 2
	if hasPath && !f.Seeding {
		return apiError(kmsapi.InvalidArnException, "ARN is not valid: %s", name)
	}
	return nil
}

func invalidPrincipal(name string) error {
	return apiError(kmsapi.InvalidArnException, "ARN does not refer to a valid principal: %s", name)
}

// grantOperations validates a grant's operations and removes duplicates.
func grantOperations(in []kmsapi.GrantOperation, spec keyspec.Spec, usage string) ([]string, error) {
	var ops []string
	for _, wanted := range in {
		if op := string(wanted); !slices.Contains(ops, op) {
			ops = append(ops, op)
		}
	}
	valid := grantableOperations(spec.Class, usage)
	invalid := slices.DeleteFunc(slices.Clone(ops), func(op string) bool { return slices.Contains(valid, op) })
	switch {
	case len(invalid) > 0:
		kind := "a symmetric"
		if spec.Class == keyspec.Asymmetric {
			kind = "an asymmetric"
		}
		return nil, validationError(
			"Operations [%s] are not supported when creating a grant for %s KMS key with key usage %s. "+
				"Valid operations are [%s]",
			strings.Join(invalid, ", "), kind, usage, strings.Join(valid, ", "),
		)
	case len(ops) == 0:
		return nil, validationError("A grant needs at least one operation.")
	case len(ops) == 1 && ops[0] == "CreateGrant":
		return nil, validationError("Grants must not contain only the CreateGrant operation.")
	}
	return ops, nil
}

// grantableOperations returns the operations that a grant may include for a key of this class and
// key usage.
func grantableOperations(class keyspec.Class, usage string) []string {
	all := grantOperationNames
	return slices.DeleteFunc(all[:], func(op string) bool { return !Grantable(op, class, usage) })
}

// Grantable reports whether a grant may include op for a key of this class (symmetric, asymmetric
// or HMAC) and key usage.
func Grantable(op string, class keyspec.Class, usage string) bool {
	switch op {
	case "DescribeKey", "CreateGrant", "RetireGrant":
		return true
	case "GetPublicKey":
		return class == keyspec.Asymmetric
	case "Encrypt", "Decrypt", "ReEncryptFrom", "ReEncryptTo":
		return usage == keyspec.EncryptDecrypt
	case "GenerateDataKey", "GenerateDataKeyWithoutPlaintext",
		"GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext":
		return usage == keyspec.EncryptDecrypt && class == keyspec.Symmetric
	case "Sign", "Verify":
		return usage == keyspec.SignVerify
	case "GenerateMac", "VerifyMac":
		return usage == keyspec.MAC
	case "DeriveSharedSecret":
		return usage == keyspec.KeyAgreement
	case "Encapsulate", "Decapsulate":
		return usage == keyspec.Encapsulation
	}
	return false
}
