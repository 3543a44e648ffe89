// Package strictyaml parses hand-written YAML files with strict validation and line-numbered
// errors.
//
//	r := new(strictyaml.Reader)
//	root, err := r.Open(text, 1<<20)
//	r.Fields(root, "the file", strictyaml.Members{"name": r.Text(&name)})
//	err = r.Err()
//
// A Reader collects errors instead of stopping at the first one: unknown fields (with a spelling
// suggestion), duplicate fields, oversized lists and values of the wrong type. Input is untrusted,
// so file size and alias expansion are limited. Errors include field names but never values, which
// may be secrets.
//
// The package starts no goroutines.
package strictyaml
