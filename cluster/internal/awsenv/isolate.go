package awsenv

import (
	"slices"
	"strings"
)

// HiddenAccessKey replaces the access key ID of a login. Both AWS and Meridian reject it: a development key would run a
// test of a user whose identity file is not readable here as the root user.
const HiddenAccessKey = "hidden-by-meridian"

// Hidden reports whether a test must not inherit the variable.
func Hidden(variable string) bool {
	return slices.ContainsFunc(settings, func(s setting) bool {
		return s.inTest == "" && strings.HasPrefix(variable, s.variable)
	})
}

// ForTest returns the variables, as name and value, that a test needs besides those of `meridian env`. They hide the
// user's configuration files and instance credentials, and make requests to other services fail at endpoint instead of
// reaching AWS.
func ForTest(endpoint string) [][2]string {
	vars := [][2]string{{generalEndpointVar, endpoint}}
	for _, s := range settings {
		if s.inTest != "" {
			vars = append(vars, [2]string{s.variable, s.inTest})
		}
	}
	return vars
}
