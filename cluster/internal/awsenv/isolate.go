package awsenv

import (
	"slices"
	"strings"
)

// Hidden reports whether a test must not inherit the variable.
func Hidden(variable string) bool {
	return slices.ContainsFunc(settings, func(s setting) bool {
		return s.inTest == "" && strings.HasPrefix(variable, s.variable)
	})
}

// SelectsCredentials reports whether the variable is [Hidden], and selects credentials rather than an endpoint.
func SelectsCredentials(variable string) bool {
	return Hidden(variable) && !slices.ContainsFunc(settings, func(s setting) bool {
		return s.ofEndpoint && strings.HasPrefix(variable, s.variable)
	})
}

// NoProfiles returns the variables, as name and value, that hide the user's configuration files and instance
// credentials.
func NoProfiles() (vars [][2]string) {
	for _, s := range settings {
		if s.inTest != "" {
			vars = append(vars, [2]string{s.variable, s.inTest})
		}
	}
	return vars
}

// ForTest returns the variables that a test needs besides those of `meridian env`: [NoProfiles], and one that makes
// requests to other services fail at endpoint instead of reaching AWS.
func ForTest(endpoint string) [][2]string {
	return append([][2]string{{generalEndpointVar, endpoint}}, NoProfiles()...)
}
