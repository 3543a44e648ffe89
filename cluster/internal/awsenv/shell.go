package awsenv

import (
	"cmp"
	"fmt"
	"strings"
)

// AlwaysUnset returns the variables that `meridian env` unsets in every shell.
func AlwaysUnset() []string {
	var names []string
	for _, s := range settings {
		if s.inShell == alwaysUnset || s.inShell == alwaysOff {
			names = append(names, s.variable)
		}
	}
	return names
}

// Changes are modifications of a shell's environment.
type Changes struct {
	Unset  []string
	Export [][2]string // name and value
}

// ForShell returns the changes that a shell needs after [AlwaysUnset], so that its clients reach endpoint.
// env looks up the shell's variables.
func ForShell(endpoint string, env func(string) string) Changes {
	var c Changes
	profile := readProfile(defaultProfile, env) // AWS_PROFILE will be unset
	for _, s := range settings {
		onInProfile := profile[s.profileKey] != ""
		onInShell := s.activeIn(env)
		switch {
		case s.inShell == alwaysOff, onInProfile, onInShell && s.inShell == turnOff:
			c.Export = append(c.Export, [2]string{s.variable, "false"})
		case onInShell && s.inShell == unsetIfSet:
			c.Unset = append(c.Unset, s.variable)
		}
	}
	if proxyFor(endpoint, env) != "" {
		c.Export = append(c.Export, BypassProxy(endpoint, env)...)
	}
	return c
}

// Conflict is a setting that keeps some clients from reaching Meridian.
type Conflict struct {
	Name    string // a variable, or a key of a profile
	Problem string // continues a sentence that starts with Name
}

// Conflicts returns the settings that are in effect in a shell and keep its clients from reaching endpoint.
func Conflicts(endpoint string, env func(string) string) []Conflict {
	var conflicts []Conflict
	add := func(name, format string, args ...any) {
		conflicts = append(conflicts, Conflict{name, fmt.Sprintf(format, args...) + ", or use `meridian env`"})
	}

	profileName := cmp.Or(env("AWS_PROFILE"), env("AWS_DEFAULT_PROFILE"), defaultProfile)
	profile := readProfile(profileName, env)
	for _, s := range settings {
		file := profile[s.profileKey]
		switch {
		case s.effect != "" && s.activeIn(env):
			add(s.variable, "is set: %s; unset it", s.effect)
		case file != "" && env(s.variable) == "":
			add(s.profileKey, "is true for the profile %s in %s: %s; set %s=false",
				profileName, file, s.effect, s.variable)
		}
	}

	if proxy := proxyFor(endpoint, env); proxy != "" {
		add(proxy, "is set: some clients will use the proxy for %s; add that address to NO_PROXY and no_proxy",
			hostname(endpoint))
	}
	return conflicts
}

// activeIn reports whether the variable is set and, for a Boolean, not false. Some SDKs fail on an invalid Boolean.
func (s setting) activeIn(env func(string) string) bool {
	value := env(s.variable)
	off := s.profileKey != "" && strings.EqualFold(value, "false")
	return value != "" && !off
}
