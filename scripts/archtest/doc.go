// Package archtest enforces the project's architecture and style rules, such as import layering, a
// deterministic key engine and documented exported names.
//
// Each rule is a function that takes a [Tree] and returns its violations. Rules parse source files
// without type checking, so they also cover files behind build tags. The tests run every rule on
// the project, and on small bad examples to prove that each rule can fail.
package archtest
