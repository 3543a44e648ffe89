// Package strictyaml reads YAML files that people write by hand.
//
//	r := new(strictyaml.Reader)
//	root, err := r.Open(text, 1<<20)
//	r.Fields(root, "the file", strictyaml.Members{"name": r.Text(&name)})
//	err = r.Err()
//
// A file is accepted as a whole or refused as a whole, with every mistake and its line: an unknown member (and the one that may be
// meant), a repeated member, a list that is too long, a value of the wrong kind. Files may come from anywhere, so their size and
// the expansion of their aliases are checked first. Mistakes show names and never values, because a value may be a secret.
//
// The package does not know what members mean, and starts no goroutine.
package strictyaml
