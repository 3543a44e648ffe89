// Package language implements the syntax shared by scenarios and by the AWS compatibility claims of
// package compare: tokenizing, request fields, variables and expectations about responses. It only
// parses and compares, and sends no requests. docs/scenario-language.md describes the syntax.
package language
