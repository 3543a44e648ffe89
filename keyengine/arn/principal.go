package arn

import (
	"errors"
	"regexp"
	"strings"
)

// maxPrincipalBytes is the maximum length of a principal ARN.
const maxPrincipalBytes = 256

// errPrincipal means that a string is not a valid principal ARN.
var errPrincipal = errors.New("not a valid principal ARN")

// Principal is a parsed IAM or STS principal ARN. Resource is "root", user/…, role/…,
// federated-user/… or assumed-role/<role>/<session>.
type Principal struct{ Partition, Account, Resource string }

// ParsePrincipal parses the ARN of a root user, user, role, federated user or role session. It
// returns errPrincipal for anything else, including groups, organizations and services.
func ParsePrincipal(s string) (Principal, error) {
	part := strings.SplitN(s, ":", 6)
	if len(s) > maxPrincipalBytes || len(part) != 6 || part[0] != "arn" || part[3] != "" {
		return Principal{}, errPrincipal
	}
	p := Principal{Partition: part[1], Account: part[4], Resource: part[5]}
	if !ValidPartition(p.Partition) || !ValidAccount(p.Account) || !validResource(part[2], p.Resource) {
		return Principal{}, errPrincipal
	}
	return p, nil
}

var uniqueID = regexp.MustCompile(`^(AIDA[A-Za-z0-9]{12,124}|AROA[A-Za-z0-9]{12,124}(:[\w+=,.@-]{1,64})?)$`)

// IsUniqueID reports whether s has the form of the unique ID of an IAM user (AIDA…), a role (AROA…)
// or a role session (AROA…:NAME).
func IsUniqueID(s string) bool { return uniqueID.MatchString(s) }

// validResource reports whether resource is a valid principal for the service ("iam" or "sts").
func validResource(service, resource string) bool {
	kind, name, _ := strings.Cut(resource, "/")
	switch service + " " + kind {
	case "iam root":
		return resource == "root"
	case "iam user", "iam role":
		lastSlash := strings.LastIndexByte(resource, '/')
		return lastSlash > 0 && all(resource[:lastSlash], isPath) && all(resource[lastSlash+1:], isPrincipal)
	case "sts federated-user":
		return all(name, isPrincipal)
	case "sts assumed-role":
		role, session, _ := strings.Cut(name, "/")
		return all(role, isPrincipal) && all(session, isPrincipal)
	}
	return false
}

func isPrincipal(c byte) bool {
	return isLower(c) || isDigit(c) || ('A' <= c && c <= 'Z') || strings.IndexByte("_+=,.@:/-", c) >= 0
}

// ValidPath reports whether s is an IAM path: printable ASCII that begins and ends with a slash.
func ValidPath(s string) bool {
	const maxBytes = 512
	betweenSlashes := strings.HasPrefix(s, "/") && strings.HasSuffix(s, "/") && s != "//"
	return betweenSlashes && len(s) <= maxBytes && all(s, isPath)
}

func isPath(c byte) bool { return '!' <= c && c <= '~' }
