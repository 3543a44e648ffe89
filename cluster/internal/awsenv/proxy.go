package awsenv

import (
	"cmp"
	"net/url"
	"os"
	"slices"
	"strings"
)

// proxies maps each proxy variable to the prefix of the URLs that it applies to. Clients also read these
// variables in lower case.
var proxies = []struct{ variable, urlPrefix string }{
	{"HTTP_PROXY", ""}, // the SDK for Java uses it for HTTPS too
	{"HTTPS_PROXY", "https:"},
	{"ALL_PROXY", ""},
}

// SelectsProxy reports whether the variable names a proxy or its exemptions.
func SelectsProxy(variable string) bool {
	for _, p := range proxies {
		if strings.EqualFold(variable, p.variable) {
			return true
		}
	}
	return strings.EqualFold(variable, "NO_PROXY")
}

// proxyFor returns the variable, in upper case, that sends requests for endpoint to a proxy, or "" if none does.
func proxyFor(endpoint string, env func(string) string) string {
	if slices.Equal(BypassProxy(endpoint, env), exemptions(env)) && !hasEmptyNoProxy(env) {
		return ""
	}
	for _, p := range proxies {
		proxy := cmp.Or(env(p.variable), env(strings.ToLower(p.variable)))
		if proxy != "" && strings.HasPrefix(endpoint, p.urlPrefix) {
			return p.variable
		}
	}
	return ""
}

// hasEmptyNoProxy reports whether no_proxy is set but empty, which makes Python ignore NO_PROXY too. It also reads
// this process's environment, because env does not distinguish an empty variable from a missing one.
func hasEmptyNoProxy(env func(string) string) bool {
	return env("no_proxy") == "" && slices.Contains(os.Environ(), "no_proxy=")
}

// exemptions returns NO_PROXY and no_proxy, each with the list that a client sees if it prefers that spelling.
func exemptions(env func(string) string) [][2]string {
	upper, lower := env("NO_PROXY"), env("no_proxy")
	return [][2]string{{"NO_PROXY", cmp.Or(upper, lower)}, {"no_proxy", cmp.Or(lower, upper)}}
}

// BypassProxy returns NO_PROXY and no_proxy, as name and value, extended by the endpoint's host.
func BypassProxy(endpoint string, env func(string) string) [][2]string {
	host := hostname(endpoint)
	vars := exemptions(env)
	for i := range vars {
		list := withHost(vars[i][1], host)
		if strings.Contains(host, ":") { // Python compares an IPv6 address with its brackets
			list = withHost(list, "["+host+"]")
		}
		vars[i][1] = list
	}
	return vars
}

// withHost adds host to a NO_PROXY list, unless it has exactly that entry. Clients disagree about patterns
// and CIDR ranges, so those do not count.
func withHost(list, host string) string {
	isHost := func(entry string) bool { return strings.TrimSpace(entry) == host }
	if list == "*" || slices.ContainsFunc(strings.Split(list, ","), isHost) {
		return list
	}
	return strings.TrimPrefix(list+","+host, ",")
}

func hostname(endpoint string) string {
	u, err := url.Parse(endpoint)
	if err != nil {
		return endpoint
	}
	return u.Hostname()
}
