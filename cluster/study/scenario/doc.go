// Package scenario parses and runs scenarios: text scripts that exercise multi-Region keys. A
// scenario runs on any backend ([world.Backend]): a virtual-time simulation, in-process nodes or a
// running cluster.
//
//	s, err := scenario.Parse("my.txt", text)
//	report := scenario.Run(ctx, s, backend, out, scenario.Options{})
//
// A scenario is a list of steps: KMS requests with their expected responses, injected faults, and
// conditions to wait for. docs/scenario-language.md describes the language, and [Library] returns the
// built-in scenarios. A lesson is a scenario with narration and questions for a viewer. A place is
// the name of a Region ("us-east-1") or of a node ("us-east-1/2").
//
// [Parse] rejects unknown words, with spelling suggestions, before anything runs. [Run] skips a
// scenario that the backend cannot support. Otherwise it stops at the first failing step and
// reports the line and the actual result.
//
// Run starts no goroutines, although a backend may.
package scenario
