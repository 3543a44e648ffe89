package identity

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/internal/strictyaml"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// Limits of resource shares.
const (
	maxShares     = 5000
	maxShareItems = 500 // keys, principals or actions per share
)

// A Share is an AWS RAM resource share, which lets other principals use an account's keys.
type Share struct {
	Keys       []string `json:"keys" yaml:"keys"`             // key ARNs
	Principals []string `json:"principals" yaml:"principals"` // account IDs, user ARNs or role ARNs
	// Actions lists the actions of a customer managed permission. If empty, AWS RAM's default
	// permission applies.
	Actions []string `json:"actions,omitempty" yaml:"actions,omitempty"`
}

// sharedKey holds the generated AWS_RAM policy of a key that is in at least one resource share.
type sharedKey struct {
	line       int // line of the first share that lists the key
	statements []statement
	text       string // the AWS_RAM policy as JSON
	document   *policy.Document
}

// statement is a statement in the generated AWS_RAM key policy.
type statement struct {
	Sid       string `json:",omitempty"`
	Effect    string
	Principal map[string][]string
	Action    []string
	Resource  string
	Condition map[string]map[string]string `json:",omitempty"`
}

// SharedPolicy returns the text and parsed form of the AWS_RAM policy for a key ARN. It returns ""
// and nil if the key is not shared.
func (d *Directory) SharedPolicy(key string) (text string, document *policy.Document) {
	if d == nil || d.shared[key] == nil {
		return "", nil
	}
	return d.shared[key].text, d.shared[key].document
}

// SharedWith returns the sorted ARNs of the keys that other accounts share with the account or its
// principals. The caller must not modify the slice.
func (d *Directory) SharedWith(account string) []string {
	if d == nil {
		return nil
	}
	return d.sharedWith[account]
}

// Shares returns the resource shares in file order.
func (d *Directory) Shares() []Share {
	if d == nil || d.shares == nil {
		return []Share{}
	}
	return d.shares
}

// readShares parses the resource shares and generates each shared key's AWS_RAM policy.
func (r *reader) readShares(list []*yaml.Node) {
	r.d.shared, r.d.sharedWith = map[string]*sharedKey{}, map[string][]string{}
	for _, n := range list {
		if s, ok := r.readShare(n); ok {
			r.d.shares = append(r.d.shares, s)
			r.shareKeys(n, s)
		} else if r.bytes > maxDocuments {
			break
		}
	}
	for account, keys := range r.d.sharedWith {
		slices.Sort(keys)
		r.d.sharedWith[account] = slices.Compact(keys)
	}
	for key, s := range r.d.shared {
		if err := s.buildPolicy(); err != nil {
			r.FailAt(s.line, "cannot share %s: %v", key, err)
		}
	}
}

// readShare parses one resource share and reports whether it is valid.
func (r *reader) readShare(n *yaml.Node) (s Share, ok bool) {
	r.Fields(n, "a share", strictyaml.Members{
		"keys":       r.names("keys", maxShareItems, &s.Keys),
		"principals": r.names("principals", maxShareItems, &s.Principals),
		"actions":    r.names("actions", maxShareItems, &s.Actions),
	})
	for _, text := range slices.Concat(s.Principals, s.Actions) { // each entry is copied into every key's policy
		r.bytes += len(s.Keys) * (len(text) + len("arn:aws-us-gov:iam:::root"))
	}
	switch {
	case len(s.Keys) == 0 || len(s.Principals) == 0:
		r.Fail(n, "a share needs at least one key and one principal")
		return s, false
	case r.bytes > maxDocuments:
		r.Fail(n, "the file's policies exceed the total limit of %d bytes", maxDocuments)
		return s, false
	}
	return s, r.checkShareItems(n, s)
}

// checkShareItems records an error for each invalid action, principal and key of s, and reports whether
// all are valid. s is an AWS RAM resource share, which allows other principals some actions on keys.
func (r *reader) checkShareItems(n *yaml.Node, s Share) bool {
	ok := true
	for _, action := range s.Actions {
		crossAccount := strings.HasPrefix(action, "kms:") && policy.SupportsCrossAccount(action)
		// A share allows CreateGrant only as part of RAM's default permission, which limits it to AWS services.
		if !crossAccount || action == "kms:CreateGrant" {
			r.Fail(n, "a share cannot allow %.64q: use a cross-account action such as kms:Sign", action)
			ok = false
		}
	}
	for _, name := range s.Principals {
		p, err := arn.ParsePrincipal(name)
		switch {
		case arn.ValidAccount(name): // any account ID is valid
		case err != nil:
			r.Fail(n, "%.128q is neither an account nor the ARN of a user or role", name)
			ok = false
		case !r.d.MayExist(p.Partition, name):
			r.Fail(n, "unknown principal %.128q", name)
			ok = false
		}
	}
	for _, key := range s.Keys {
		if name, err := arn.Parse(key); err != nil || name.Form != arn.KeyARN {
			r.Fail(n, "%.128q is not the ARN of a key", key)
			ok = false
		}
	}
	return ok
}

// shareKeys adds a share's permissions to the policy of each of its keys.
func (r *reader) shareKeys(n *yaml.Node, share Share) {
	for _, key := range share.Keys {
		name, _ := arn.Parse(key)
		var to []string
		for _, p := range share.Principals {
			account := p
			if arn.ValidAccount(p) {
				p = iamARN(name.Partition, p, "root")
			} else {
				known, _ := arn.ParsePrincipal(p)
				account = known.Account
			}
			to = append(to, p)
			if account != name.Account {
				r.d.sharedWith[account] = append(r.d.sharedWith[account], key)
			}
		}
		s := r.d.shared[key]
		if s == nil {
			s = &sharedKey{line: n.Line}
			r.d.shared[key] = s
		}
		s.allow(key, to, share.Actions)
	}
}

// allow appends the policy statements for one share. With no actions it uses AWS RAM's default
// permission, which allows CreateGrant only through an AWS service (kms:GrantIsForAWSResource).
func (s *sharedKey) allow(key string, to, actions []string) {
	add := func(sid string, actions []string, condition map[string]map[string]string) {
		s.statements = append(s.statements, statement{
			Sid:       sid,
			Effect:    "Allow",
			Principal: map[string][]string{"AWS": to},
			Action:    actions,
			Resource:  key,
			Condition: condition,
		})
	}
	if len(actions) > 0 {
		add("", actions, nil)
		return
	}
	const sid = "AWSRAMPermissionKMSKeySymmetricEncryption"
	add(sid, []string{
		"kms:Encrypt", "kms:Decrypt", "kms:ReEncrypt*", "kms:GenerateDataKey*", "kms:DescribeKey",
		"kms:ListGrants",
	}, nil)
	add(sid, []string{"kms:CreateGrant"}, map[string]map[string]string{"Bool": {"kms:GrantIsForAWSResource": "true"}})
}

// buildPolicy encodes and parses the accumulated statements as the key's AWS_RAM policy.
func (s *sharedKey) buildPolicy() error {
	text, err := json.Marshal(struct {
		Version   string
		Statement []statement
	}{"2012-10-17", s.statements})
	if err != nil {
		return err
	}
	if len(text) > policy.MaxBytes {
		return fmt.Errorf("the generated AWS_RAM policy is %d bytes, over the limit of %d", len(text), policy.MaxBytes)
	}
	s.text = policy.Layout(string(text), nil) // format first, so that line numbers in explanations match GetKeyPolicy
	s.document, err = policy.ParseShared(s.text)
	return err
}
