package virtual

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// iamRoles holds the IAM roles that requests have used. They are in an identity file, because the target Region of
// ReplicateKey or UpdatePrimaryRegion looks the caller up there.
type iamRoles struct {
	arns      []string
	directory *identity.Directory         // nil until the first role is used
	callers   map[string]*identity.Caller // by access key ID
}

// accessKey returns the ID of an access key of the role, which it defines on first use.
func (r *iamRoles) accessKey(roleARN string) (string, error) {
	keyID := func(i int) string { return fmt.Sprintf("AKIAROLE%012d", i) }
	if i := slices.Index(r.arns, roleARN); i >= 0 {
		return keyID(i), nil
	}
	role, err := arn.ParsePrincipal(roleARN)
	if err != nil {
		return "", err
	}
	arns := append(r.arns, roleARN)
	directory, err := identity.Parse(identityFile(arns))
	if err != nil {
		return "", err
	}
	caller, ok := directory.Principal(role.Partition, roleARN)
	if !ok {
		return "", errors.New("not the ARN of a role")
	}

	caller.AccessKeyID = keyID(len(r.arns))
	r.callers[caller.AccessKeyID] = caller
	r.arns, r.directory = arns, directory
	return caller.AccessKeyID, nil
}

// credentials returns a lookup of the roles' access keys and the development keys.
func (r *iamRoles) credentials(partition string) func(string, string, time.Time) (sigv4.Credential, error) {
	development := sigv4.Development(partition)
	return func(accessKeyID, token string, now time.Time) (sigv4.Credential, error) {
		caller := r.callers[accessKeyID]
		if caller == nil || token != "" || !strings.HasPrefix(caller.Attrs.ARN, "arn:"+partition+":") {
			return development(accessKeyID, token, now)
		}
		return sigv4.Credential{Secret: sigv4.DevelopmentSecret, Principal: caller.Principal(), Identity: caller}, nil
	}
}

// identityFile defines roles so that key policies and grants alone decide what they may do. Inside its account, a role
// needs no IAM policy for that. Across accounts, both sides must allow a request, so its policy allows exactly those.
func identityFile(arns []string) []byte {
	type object = map[string]any
	document := func(statement object) object { return object{"Version": "2012-10-17", "Statement": statement} }

	roles := map[string][]object{} // by account
	for _, name := range arns {
		role, _ := arn.ParsePrincipal(name) // accessKey has checked it
		rolePath, roleName := path.Split(strings.TrimPrefix(role.Resource, "role"))
		trust := object{"Effect": "Allow", "Principal": object{"AWS": role.Account}, "Action": "sts:AssumeRole"}
		otherAccounts := object{
			"Effect":    "Allow",
			"Action":    "kms:*",
			"Resource":  "arn:" + role.Partition + ":kms:*:*:key/*",
			"Condition": object{"StringNotEquals": object{"aws:ResourceAccount": role.Account}},
		}
		roles[role.Account] = append(roles[role.Account], object{
			"name":           roleName,
			"path":           rolePath,
			"trustPolicy":    document(trust),
			"inlinePolicies": []object{{"name": "other-accounts", "document": document(otherAccounts)}},
		})
	}

	var accounts []object
	for _, id := range slices.Sorted(maps.Keys(roles)) {
		// In a mirrored account, policies and grants can also name the principals that the file lacks.
		accounts = append(accounts, object{"id": id, "mirrored": true, "roles": roles[id]})
	}
	file, _ := json.Marshal(object{"accounts": accounts}) // cannot fail for these types
	return file
}
