package seed

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/internal/strictyaml"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/customkey"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// maxBackingKeys limits the BackingKeys (key material versions) of one local-kms key.
const maxBackingKeys = 1000

const aesKeyBytes = 32

// localKMS parses a seed file in the format of the local-kms emulator.
func (r *reader) localKMS(n *yaml.Node) {
	var aliases []*yaml.Node
	r.localFields(n, "the file", strictyaml.Members{
		"Version": func(*yaml.Node) {}, // local-kms 4 does not check it, and each key shows its own format
		"Keys":    r.localKeyGroups,
		"Aliases": func(n *yaml.Node) {
			r.List(n, "Aliases", maxKeys, func(n *yaml.Node) {
				aliases = append(aliases, n)
			})
		},
	})
	keys, defined := map[string]*Key{}, map[string]bool{}
	for i := range r.file.Keys {
		keys[r.file.Keys[i].ID] = &r.file.Keys[i]
	}
	for _, n := range aliases { // read last, because an alias may precede its key
		r.localAlias(n, keys, defined)
	}
}

// localKeyGroups parses the Keys field. local-kms 3 groups keys by type; earlier and later versions list them.
func (r *reader) localKeyGroups(n *yaml.Node) {
	if n.Kind == yaml.SequenceNode {
		r.List(n, "the list of keys", maxKeys, r.localListedKey)
		return
	}
	symmetric := strictyaml.Members{"Aes": r.localKeys(r.addAES), "Hmac": r.localKeys(r.addHMAC)}
	asymmetric := strictyaml.Members{"Rsa": r.localKeys(r.addPair), "Ecc": r.localKeys(r.addPair)}
	r.localFields(n, "Keys", strictyaml.Members{
		"Symmetric":  func(n *yaml.Node) { r.localFields(n, "Symmetric", symmetric) },
		"Asymmetric": func(n *yaml.Node) { r.localFields(n, "Asymmetric", asymmetric) },
	})
}

// localFields is like Fields, but only warns about an unknown field, because local-kms ignores it.
func (r *reader) localFields(n *yaml.Node, label string, known strictyaml.Members) {
	if n = strictyaml.Resolve(n); n.Kind == yaml.MappingNode {
		for i := 0; i < len(n.Content); i += 2 {
			if name := n.Content[i]; known[name.Value] == nil {
				r.note(name.Line, "ignoring the unknown field %.40q of %s", name.Value, label)
				known[name.Value] = func(*yaml.Node) {}
			}
		}
	}
	r.Fields(n, label, known)
}

// addLocal adds a key from a local-kms seed file, converting its ID with localID. Like local-kms,
// it skips a repeated ID.
func (r *reader) addLocal(k Key) {
	if id := localID(k.ID); id != k.ID {
		r.note(k.Line, "KeyId %.60q is not in AWS's format, so the key gets the ID %s; with --drop-in, "+
			"requests can use either", k.ID, id)
		k.ID = id
	}
	if first, duplicate := r.seen[k.Account+"/"+k.ID]; duplicate {
		r.note(k.Line, "skipping key %s, which is already defined on line %d", k.ID, first)
		return
	}
	r.add(k)
}

// localID converts a local-kms KeyId, which may be any string, to a valid KMS key ID.
func localID(name string) string {
	if name == "" || arn.ValidKeyID(name) {
		return name
	}
	return customkey.ID(name, false)
}

// localKeys returns a parser for a list of keys of one type, which add completes and adds to the file.
func (r *reader) localKeys(add func(localKey)) func(*yaml.Node) {
	return func(n *yaml.Node) {
		r.List(n, "the list of keys", maxKeys, func(n *yaml.Node) { add(r.localKey(n)) })
	}
}

// localListedKey parses a key whose type follows from its own fields. Its material is optional, whatever the type.
func (r *reader) localListedKey(n *yaml.Node) {
	k := r.localKey(n)
	asymmetric := spec(&k.Key) != keyspec.SymmetricDefault
	untyped := k.Create.KeySpec == nil && k.backing == nil
	if strings.HasPrefix(spec(&k.Key), "HMAC_") {
		r.addHMAC(k)
		return
	}
	if k.privateKey != nil && (asymmetric || untyped) {
		err := r.checkPEM(k)
		if err == nil || k.version2 || asymmetric {
			r.addPair(k)
			return
		}
		// Nothing else says that this is a key pair. local-kms 3 makes it an AES key, and ignores the PEM too.
		r.note(k.Line, "key %s: ignoring the invalid PrivateKeyPem (%v)", k.ID, err)
		k.privateKey = nil
	}
	if asymmetric && k.backing == nil && !k.External() {
		r.note(k.Line, "key %s has no PrivateKeyPem, so it gets a random key pair", k.ID)
	}
	r.addLocal(r.localSymmetric(k, !asymmetric)) // BackingKeys may also hold a private key, in DER
}

// checkPEM returns the error that the key's PrivateKeyPem would cause, without failing the file.
func (r *reader) checkPEM(in localKey) error {
	trial := reader{primitives: r.primitives}
	k := Key{Line: in.Line, Create: &kmsapi.CreateKeyRequest{KeySpec: in.Create.KeySpec}}
	trial.pem(in.privateKey, &k)
	if k.Material != nil {
		trial.checkMaterial(&k)
	}
	return trial.Err()
}

// localKey is a key of a local-kms seed file whose material is not decoded yet.
type localKey struct {
	Key
	nextRotation string
	backing      []*yaml.Node // oldest first
	privateKey   *yaml.Node
	version2     bool // Metadata has no KeyId
}

// localKey parses a key in either format. Version 2 moved KeyId out of Metadata, and the material into Material.
func (r *reader) localKey(n *yaml.Node) localKey {
	k := localKey{Key: Key{Line: n.Line, Account: DefaultAccount, Create: new(kmsapi.CreateKeyRequest)}}
	material := strictyaml.Members{
		"PrivateKeyPem": func(n *yaml.Node) {
			empty := n.Tag == "!!null" || (n.Kind == yaml.ScalarNode && n.Value == "")
			if !empty {
				k.privateKey = n
			}
		},
		"BackingKeys": func(n *yaml.Node) {
			r.List(n, "BackingKeys", maxBackingKeys, func(n *yaml.Node) { k.backing = append(k.backing, n) })
		},
	}
	var outerID string
	fields := strictyaml.Members{
		"KeyId":           r.Text(&outerID),
		"Metadata":        r.metadata(&k.Key),
		"NextKeyRotation": r.Text(&k.nextRotation),
		"Material":        func(n *yaml.Node) { r.localFields(n, "Material", material) },
	}
	maps.Copy(fields, material)
	r.localFields(n, "a key", fields)
	k.version2 = k.ID == ""
	k.ID = cmp.Or(k.ID, outerID)
	return k
}

// metadata returns a parser for the Metadata field of a local-kms key.
func (r *reader) metadata(k *Key) func(*yaml.Node) {
	return func(n *yaml.Node) {
		r.localFields(n, "Metadata", strictyaml.Members{
			"KeyId":       r.Text(&k.ID),
			"Description": strictyaml.Optional(&r.Reader, &k.Create.Description),
			"Origin":      strictyaml.Optional(&r.Reader, &k.Create.Origin),
			"KeyUsage":    strictyaml.Optional(&r.Reader, &k.Create.KeyUsage),
			"KeySpec":     strictyaml.Optional(&r.Reader, &k.Create.KeySpec),
		})
	}
}

func (r *reader) addAES(in localKey) { r.addLocal(r.localSymmetric(in, true)) }

func (r *reader) addHMAC(in localKey) {
	k := r.localSymmetric(in, false)
	k.Create.KeySpec = cmp.Or(k.Create.KeySpec, new(kmsapi.KeySpec("HMAC_256")))
	k.Create.KeyUsage = cmp.Or(k.Create.KeyUsage, new(kmsapi.KeyUsageType("GENERATE_VERIFY_MAC")))
	k.RotationDays = 0 // HMAC keys cannot rotate
	if k.Material != nil {
		k.Material = customkey.Material(spec(&k), k.Material)
	}
	r.addLocal(k)
}

// localSymmetric decodes the materials of a symmetric key. The last of its BackingKeys is the current one, and
// the others become past rotations if the key can rotate.
func (r *reader) localSymmetric(in localKey, isAES bool) Key {
	k, backing := in.Key, in.backing
	if in.privateKey != nil {
		r.note(in.privateKey.Line, "key %s: ignoring PrivateKeyPem, because the key is symmetric", k.ID)
	}
	for _, n := range backing {
		k.backingKeys = append(k.backingKeys, strings.ToLower(strings.TrimSpace(n.Value)))
	}
	if len(backing) > 0 {
		r.hex(backing[len(backing)-1], &k)
	}
	canRotate := isAES && spec(&k) == keyspec.SymmetricDefault && !k.External()
	switch {
	case len(backing) > 1 && !canRotate:
		r.note(k.Line, "key %s: only the last of %d BackingKeys is used, because this kind of key is not rotated",
			k.ID, len(backing))
	case len(backing) > 1 && len(k.Material) == aesKeyBytes: // reader.add later rejects any other length
		r.prependMaterials(&k, backing[:len(backing)-1])
	}
	if in.nextRotation != "" {
		k.RotationDays = 365
		r.note(k.Line, "key %s: NextKeyRotation enables rotation, but the first rotation is a year from now, not on %s",
			k.ID, in.nextRotation)
	}
	return k
}

// prependMaterials makes k start with the earlier BackingKeys, and rotate through them to its current
// material.
func (r *reader) prependMaterials(k *Key, earlier []*yaml.Node) {
	var materials [][]byte
	for _, n := range earlier {
		material, err := hex.DecodeString(strings.TrimSpace(n.Value))
		if err != nil || len(material) != aesKeyBytes {
			r.note(n.Line, "key %s: skipping an entry of BackingKeys that is not 64 hexadecimal digits", k.ID)
			continue
		}
		materials = append(materials, material)
	}
	materials = append(materials, k.Material)
	k.Material = materials[0]
	k.rotations = materials[1:]
}

func (r *reader) addPair(in localKey) {
	k := in.Key
	if in.privateKey == nil {
		r.FailAt(k.Line, "PrivateKeyPem is missing")
		return
	}
	r.pem(in.privateKey, &k)
	if k.Create.KeyUsage == nil {
		k.Create.KeyUsage = new(kmsapi.KeyUsageType("SIGN_VERIFY"))
	}
	r.addLocal(k)
}

func (r *reader) localAlias(n *yaml.Node, keys map[string]*Key, defined map[string]bool) {
	var target string
	var names []string
	r.localFields(n, "an alias", strictyaml.Members{
		"AliasName": func(n *yaml.Node) {
			name := *n
			name.Value = "alias/" + strings.TrimPrefix(n.Value, "alias/") // local-kms 4 adds a missing prefix
			r.aliases(&names)(&yaml.Node{Kind: yaml.SequenceNode, Line: n.Line, Content: []*yaml.Node{&name}})
		},
		"TargetKeyId": r.Text(&target),
	})
	k := keys[localID(target)]
	if k == nil {
		r.note(n.Line, "skipping the alias, because TargetKeyId %.60q is not a key of this file", target)
		return
	}
	for _, name := range names {
		if defined[name] {
			r.note(n.Line, "skipping %s, which is already defined", name)
			continue
		}
		defined[name] = true
		k.Aliases = append(k.Aliases, name)
	}
}

func (r *reader) note(line int, format string, args ...any) {
	r.file.Notes = append(r.file.Notes, fmt.Sprintf("line %d: ", line)+fmt.Sprintf(format, args...))
}
