package seed

import (
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/strictyaml"
)

// maxBackingKeys limits the BackingKeys (key material versions) of one local-kms key.
const maxBackingKeys = 1000

// localKMS parses a seed file in the format of the local-kms emulator.
func (r *reader) localKMS(n *yaml.Node) {
	var aliases []*yaml.Node
	r.Fields(n, "the file", strictyaml.Members{
		"Keys": func(n *yaml.Node) {
			r.Fields(n, "Keys", strictyaml.Members{
				"Symmetric": func(n *yaml.Node) {
					r.Fields(n, "Symmetric", strictyaml.Members{"Aes": r.localKeys(r.localAES)})
				},
				"Asymmetric": func(n *yaml.Node) {
					r.Fields(n, "Asymmetric", strictyaml.Members{"Rsa": r.localKeys(r.localPair), "Ecc": r.localKeys(r.localPair)})
				},
			})
		},
		"Aliases": func(n *yaml.Node) {
			r.List(n, "Aliases", maxKeys, func(n *yaml.Node) {
				aliases = append(aliases, n)
			})
		},
	})
	keys := map[string]*Key{}
	for i := range r.file.Keys {
		keys[r.file.Keys[i].ID] = &r.file.Keys[i]
	}
	for _, n := range aliases { // read last, because an alias may precede its key
		r.localAlias(n, keys)
	}
}

func (r *reader) localKeys(read func(*yaml.Node)) func(*yaml.Node) {
	return func(n *yaml.Node) { r.List(n, "the list of keys", maxKeys, read) }
}

// metadata returns a parser for the Metadata field of a local-kms key.
func (r *reader) metadata(k *Key) func(*yaml.Node) {
	return func(n *yaml.Node) {
		r.Fields(n, "Metadata", strictyaml.Members{
			"KeyId": r.Text(&k.ID), "Description": strictyaml.Optional(&r.Reader, &k.Create.Description),
			"Origin": strictyaml.Optional(&r.Reader, &k.Create.Origin), "KeyUsage": strictyaml.Optional(&r.Reader, &k.Create.KeyUsage),
		})
	}
}

func (r *reader) localAES(n *yaml.Node) {
	k := Key{Line: n.Line, Account: DefaultAccount, Create: new(kmsapi.CreateKeyRequest)}
	var next string
	var last *yaml.Node
	backing := 0
	r.Fields(n, "a key", strictyaml.Members{
		"Metadata": r.metadata(&k), "NextKeyRotation": r.Text(&next),
		"BackingKeys": func(n *yaml.Node) {
			r.List(n, "BackingKeys", maxBackingKeys, func(n *yaml.Node) { last, backing = n, backing+1 })
		},
	})
	if last != nil {
		r.hex(last, &k)
	}
	if backing > 1 {
		r.note(k.Line, "key %s: only the last of %d BackingKeys is used; Meridian cannot decrypt local-kms ciphertexts", k.ID, backing)
	}
	if next != "" {
		k.RotationDays = 365
		r.note(k.Line, "key %s: NextKeyRotation enables rotation, but the first rotation is a year from now, not on %s", k.ID, next)
	}
	r.add(k)
}

func (r *reader) localPair(n *yaml.Node) {
	k := Key{Line: n.Line, Account: DefaultAccount, Create: new(kmsapi.CreateKeyRequest)}
	var pem *yaml.Node
	r.Fields(n, "a key", strictyaml.Members{"Metadata": r.metadata(&k), "PrivateKeyPem": func(n *yaml.Node) { pem = n }})
	if pem == nil {
		r.Fail(n, "PrivateKeyPem is missing")
		return
	}
	r.pem(pem, &k)
	if k.Create.KeyUsage == nil {
		k.Create.KeyUsage = new(kmsapi.KeyUsageType("SIGN_VERIFY"))
	}
	r.add(k)
}

func (r *reader) localAlias(n *yaml.Node, keys map[string]*Key) {
	var target string
	var names []string
	r.Fields(n, "an alias", strictyaml.Members{
		"AliasName": func(n *yaml.Node) {
			r.aliases(&names)(&yaml.Node{Kind: yaml.SequenceNode, Line: n.Line, Content: []*yaml.Node{n}})
		},
		"TargetKeyId": r.Text(&target),
	})
	if k := keys[target]; k != nil {
		k.Aliases = append(k.Aliases, names...)
		return
	}
	r.Fail(n, "TargetKeyId %.60q is not a key of this file", target)
}

func (r *reader) note(line int, format string, args ...any) {
	r.file.Notes = append(r.file.Notes, fmt.Sprintf("line %d: ", line)+fmt.Sprintf(format, args...))
}
