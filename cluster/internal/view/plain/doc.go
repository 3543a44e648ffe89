// Package plain describes key events and Regions in the terms of AWS KMS, for the console, scenarios
// and `meridian events`. Their readers know AWS KMS but not Meridian's internals.
//
//	plain.Place("eu-west-1") // Ireland
//	new(plain.Narrator).Event(&entry)
//
// A [Narrator] writes a sentence for one event, or a heading for the events of one command. A
// [Grouper] splits a timeline into its commands, and gives each its heading.
//
// Sentences contain the placeholder {key}, which the caller replaces with the key's display name.
// The package does no I/O.
package plain
