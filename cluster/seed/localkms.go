package seed

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/customkey"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/strictyaml"
)

// maxBackingKeys limits the BackingKeys (key material versions) of one local-kms key.
const maxBackingKeys = 1000

const aesKeyBytes = 32

// localKMS parses a seed file in the format of the local-kms emulator.
func (r *reader) localKMS(n *yaml.Node) {
	var aliases []*yaml.Node
	r.localFields(n, "the file", strictyaml.Members{
		"Keys": r.localKeyGroups,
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

// localKeyGroups parses the Keys field, in which local-kms groups keys by type.
func (r *reader) localKeyGroups(n *yaml.Node) {
	if n.Kind == yaml.SequenceNode { // the legacy format, which has only AES keys
		r.localKeys(r.localAES)(n)
		return
	}
	symmetric := strictyaml.Members{"Aes": r.localKeys(r.localAES), "Hmac": r.localKeys(r.localHMAC)}
	asymmetric := strictyaml.Members{"Rsa": r.localKeys(r.localPair), "Ecc": r.localKeys(r.localPair)}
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

func (r *reader) localKeys(read func(*yaml.Node)) func(*yaml.Node) {
	return func(n *yaml.Node) { r.List(n, "the list of keys", maxKeys, read) }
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

func (r *reader) localAES(n *yaml.Node) { r.addLocal(r.localSymmetric(n, true)) }

func (r *reader) localHMAC(n *yaml.Node) {
	k := r.localSymmetric(n, false)
	k.Create.KeySpec = cmp.Or(k.Create.KeySpec, new(kmsapi.KeySpec("HMAC_256")))
	k.Create.KeyUsage = cmp.Or(k.Create.KeyUsage, new(kmsapi.KeyUsageType("GENERATE_VERIFY_MAC")))
	k.RotationDays = 0 // HMAC keys cannot rotate
	if k.Material != nil {
		k.Material = customkey.Material(spec(&k), k.Material)
	}
	r.addLocal(k)
}

// localSymmetric parses a symmetric key in the seed format of the local-kms emulator. BackingKeys
// lists its materials, oldest first. The last is the current one, and the others become past rotations
// if the key can rotate.
func (r *reader) localSymmetric(n *yaml.Node, isAES bool) Key {
	k := Key{Line: n.Line, Account: DefaultAccount, Create: new(kmsapi.CreateKeyRequest)}
	var nextRotation string
	var backing []*yaml.Node
	r.localFields(n, "a key", strictyaml.Members{
		"Metadata":        r.metadata(&k),
		"NextKeyRotation": r.Text(&nextRotation),
		"BackingKeys": func(n *yaml.Node) {
			r.List(n, "BackingKeys", maxBackingKeys, func(n *yaml.Node) { backing = append(backing, n) })
		},
	})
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
	if nextRotation != "" {
		k.RotationDays = 365
		r.note(k.Line, "key %s: NextKeyRotation enables rotation, but the first rotation is a year from now, not on %s",
			k.ID, nextRotation)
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

func (r *reader) localPair(n *yaml.Node) {
	k := Key{Line: n.Line, Account: DefaultAccount, Create: new(kmsapi.CreateKeyRequest)}
	var pem *yaml.Node
	r.localFields(n, "a key", strictyaml.Members{
		"Metadata":      r.metadata(&k),
		"PrivateKeyPem": func(n *yaml.Node) { pem = n },
	})
	if pem == nil {
		r.Fail(n, "PrivateKeyPem is missing")
		return
	}
	r.pem(pem, &k)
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
			r.aliases(&names)(&yaml.Node{Kind: yaml.SequenceNode, Line: n.Line, Content: []*yaml.Node{n}})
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
