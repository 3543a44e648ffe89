// Package plain describes key events, Regions and errors in plain English for the browser console.
// Its readers know AWS KMS but not Meridian's internals.
//
//	plain.Place("eu-west-1") // Ireland
//	plain.ErrorText("AccessDeniedException")
//	new(plain.Narrator).Event(&entry)
//
// Sentences contain the placeholder {key}, which the caller replaces with the key's display name.
// The package does no I/O.
package plain
