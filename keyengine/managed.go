package keyengine

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// An account has one AWS managed key per service, created lazily on the first use of
// alias/aws/<service>. That alias is what marks a key as AWS managed; clients cannot create, update
// or delete it.

// managedPeriodDays is the rotation period of AWS managed keys.
const managedPeriodDays = 365

// managedService describes an AWS service that has an AWS managed key.
type managedService struct {
	name     string // alias name after "alias/aws/"
	endpoint string // first label of the kms:ViaService host name, if that is not name
	protects string // protected resources, for the key description
	// listed means that ListAliases shows the alias before its key exists. As at AWS, the others
	// appear on first use.
	listed     bool
	id         string // the key policy's Id, after "auto-"
	statements statements
}

func (s managedService) viaService() string { return cmp.Or(s.endpoint, s.name) }

func (s managedService) alias() string { return arn.AWSAliasPrefix + s.name }

func (s managedService) description() string {
	return "Default key that protects my " + s.protects + " when no other key is defined"
}

// service returns the first label of the kms:ViaService host name of an AWS managed key, or "" for
// other keys.
func (t *target) service() string {
	for _, row := range keysWith(t.view.rows, aliasOfKeyRow(t.ref, arn.AWSAliasPrefix), 1) {
		if s, ok := managedBy(string(row[len(aliasOfKeyRow(t.ref, "")):])); ok {
			return s.viaService()
		}
	}
	return ""
}

func managedBy(alias string) (managedService, bool) {
	for _, s := range managedServices {
		if s.alias() == alias {
			return s, true
		}
	}
	return managedService{}, false
}

// MakeManagedKey is the command that creates the AWS managed key for a predefined alias, unless it
// exists. KeyID and Material must be newly generated.
type MakeManagedKey struct {
	Account  string
	Alias    string
	KeyID    string
	Material NewMaterial
}

func (c MakeManagedKey) decide(d *draft) (any, error) {
	service, ok := managedBy(c.Alias)
	ref := Ref{Account: c.Account, KeyID: c.KeyID}
	if err := d.checkRef(ref); err != nil || !ok || c.Material.ID.IsZero() || arn.IsMultiRegion(c.KeyID) {
		return nil, validationError("invalid alias, account, key ID or key material for an AWS managed key")
	}
	if _, exists := d.alias(c.Account, c.Alias); exists {
		return nil, nil
	}
	record := family.Record{
		Partition: d.place.Partition, Account: ref.Account, KeyID: ref.KeyID,
		Spec: keyspec.SymmetricDefault, Usage: keyspec.EncryptDecrypt, Origin: family.OriginAWS,
	}
	key := Key{
		CreatedAt:   d.facts.Now,
		CreatedBy:   d.facts.Caller.ARN,
		Description: service.description(),
		Policy:      service.policy(d.place, ref.Account),
	}
	if _, err := d.createKey(record, key, c.Material); err != nil {
		return nil, err
	}
	d.emit(AliasCreated{Account: ref.Account, Name: c.Alias, KeyID: ref.KeyID, At: d.facts.Now})
	return nil, d.family(ref, family.SetRotation{Rotation: rotationFrom(d.facts.Now, managedPeriodDays)})
}

// MissingManagedKeys returns the alias/aws/ aliases in a request whose keys must be created first.
// Only DescribeKey and the encryption operations trigger creation.
func (v *View) MissingManagedKeys(f Facts, op string, in kmsapi.Input) (aliases []string) {
	fields := []string{"KeyId"}
	if op == "ReEncrypt" {
		fields = []string{"SourceKeyId", "DestinationKeyId"}
	}
	for _, field := range fields {
		if id := kmsapi.Member[*string](in, field); id != nil {
			if alias, ok := v.missingManagedKey(f, *id); ok && (op == "DescribeKey" || encrypts(op)) {
				aliases = append(aliases, alias)
			}
		}
	}
	return aliases
}

// missingManagedKey returns the predefined alias that id refers to, if its AWS managed key does not
// exist yet.
func (v *View) missingManagedKey(f Facts, id string) (alias string, ok bool) {
	if !strings.Contains(id, arn.AWSAliasPrefix) { // fast path for ordinary keys
		return "", false
	}
	name, err := arn.Parse(id)
	switch {
	case err != nil || !name.Form.IsAlias():
		return "", false
	case name.Form.IsARN() && (name.Region != v.place.Region || name.Account != f.Caller.Account):
		return "", false
	}
	if _, ok = managedBy(name.ID); !ok {
		return "", false
	}
	_, exists := v.alias(f.Caller.Account, name.ID)
	return name.ID, !exists
}

// managed reports whether the key is an AWS managed key. Such keys always have the same rotation
// period, so checking the period first avoids an alias scan for most other keys.
func (t *target) managed() bool {
	if t.local.Record.Rotation.PeriodDays != managedPeriodDays {
		return false
	}
	return len(keysWith(t.view.rows, aliasOfKeyRow(t.ref, arn.AWSAliasPrefix), 1)) > 0
}

// managedKeys returns the number of AWS managed keys in an account. They do not count toward the
// key quota.
func (v *View) managedKeys(account string) uint64 {
	return uint64(len(keysWith(v.rows, aliasRow(account, arn.AWSAliasPrefix), len(managedServices))))
}

// withPredefined returns a View with placeholder rows for the listed alias/aws/ aliases whose keys
// do not exist yet.
func (v *View) withPredefined(account string) *View {
	overlay := rows.NewOverlay(v.rows)
	services, placeholder := managedServices, canonical.Marshal(new(Alias))
	existing := keysWith(v.rows, aliasRow(account, arn.AWSAliasPrefix), len(services))
	for _, service := range services {
		if !service.listed {
			continue
		}
		row := aliasRow(account, service.alias())
		if !slices.ContainsFunc(existing, func(other []byte) bool { return bytes.Equal(row, other) }) {
			overlay.Put(row, placeholder)
		}
	}
	return NewView(overlay, v.place)
}

// CustomerManagedOnly reports whether op is forbidden on AWS managed keys.
func CustomerManagedOnly(op string) bool {
	switch op {
	case "EnableKey", "DisableKey", "ScheduleKeyDeletion", "CancelKeyDeletion", "UpdateKeyDescription", "PutKeyPolicy",
		"TagResource", "UntagResource", "CreateAlias", "UpdateAlias", "ReplicateKey", "UpdatePrimaryRegion",
		"EnableKeyRotation", "DisableKeyRotation", "RotateKeyOnDemand",
		"ImportKeyMaterial", "DeleteImportedKeyMaterial", "GetParametersForImport":
		return true
	}
	return false
}

// checkOwner rejects operations that would modify an AWS managed key.
func (t *target) checkOwner(op string) error {
	if !CustomerManagedOnly(op) || !t.managed() {
		return nil
	}
	return apiError(kmsapi.AccessDeniedException, "%s is an AWS managed key: kms:%s is not allowed.", t.arn, op)
}
