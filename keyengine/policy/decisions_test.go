package policy_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// The files in testdata/decisions list requests and their expected decisions, in this syntax:
//
//	because WORDS               source or rationale for the following cases; required
//	key, iam or trust NAME      defines a policy, with indented statements:
//	  allow WHO ACTIONS [on RESOURCES] [if OPERATOR KEY VALUES [and …]]      (iam omits WHO)
//	grant NAME WHO OPERATIONS [equals K=V|…] [subset K=V|…] [from ACCOUNT]
//	given SETTINGS              defaults for the cases up to the next "given"
//	  WHO OPERATION SETTINGS -> OUTCOME [BY]
//	matrix OPERATION SETTINGS   a header row of key policies, then a row of outcomes per WHO
//
// Lists are separated by "|", or by commas in a statement's WHO, ACTIONS and RESOURCES. The prefix
// "not:" negates a list. WHO is A/root, A/user/x, A/role/x, A/session/role/name, A/federated/x,
// svc:name, idp:name or *, where A and B are accounts. SETTINGS are key=, iam=, boundary=,
// session=, scp= (levels separated by "/"), grant=, region=, of= (the resource's account),
// resource=, mfa=, org=, alias=, ec:name=, tag:name=, ptag:name= and any condition key.

const accountA, accountB = "111122223333", "444455556666"

// tableRunner runs one file of decision tables. Policy and grant definitions are local to the file.
type tableRunner struct {
	t        *testing.T
	policies map[string]*policy.Document
	grants   map[string]*keyengine.Grant
	given    []string
	because  string
	cases    int
}

func TestDecisions(t *testing.T) {
	files, err := filepath.Glob("testdata/decisions/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no tables: %v", err)
	}
	total := 0
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			d := &tableRunner{t: t, policies: map[string]*policy.Document{}, grants: map[string]*keyengine.Grant{}}
			d.read(file)
			total += d.cases
		})
	}
	if total < 400 {
		t.Errorf("%d cases are decided, too few", total)
	}
	t.Logf("%d cases", total)
}

func (tr *tableRunner) read(file string) {
	f, err := os.Open(file)
	if err != nil {
		tr.t.Fatal(err)
	}
	defer f.Close()
	var name, kind string      // name and type of the policy being parsed
	var statements []any       // statements of the policy being parsed
	var columns, head []string // current matrix: its key policies, and its operation and settings
	finish := func() {
		if name != "" {
			tr.define(kind, name, statements)
		}
		name, statements = "", nil
	}
	scan := bufio.NewScanner(f)
	for n := 1; scan.Scan(); n++ {
		line := scan.Text()
		words := strings.Fields(line)
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}
		at := fmt.Sprintf("%s:%d", file, n)
		if !strings.HasPrefix(line, " ") {
			finish()
			columns, head = nil, nil
			switch words[0] {
			case "because":
				tr.because = strings.Join(words[1:], " ")
			case "key", "iam", "trust":
				kind, name = words[0], words[1]
			case "grant":
				tr.grants[words[1]] = readGrant(words[2:])
			case "given":
				tr.given = words[1:]
			case "matrix":
				head = words[1:]
			default:
				tr.t.Fatalf("%s: %s", at, line)
			}
			continue
		}
		switch {
		case name != "":
			statements = append(statements, readStatement(kind, words))
		case head != nil && columns == nil:
			columns = words
		case head != nil:
			for i, want := range words[1:] {
				settings := append(slices.Clone(head[1:]), "key="+columns[i])
				tr.decide(at, words[0], head[0], settings, want, "")
			}
		default:
			arrow := slices.Index(words, "->")
			if arrow < 2 {
				tr.t.Fatalf("%s: no case: %s", at, line)
			}
			by := strings.Join(words[arrow+2:], " ")
			tr.decide(at, words[0], words[1], words[2:arrow], words[arrow+1], by)
		}
	}
	finish()
}

// define encodes a test policy as JSON and parses it with the public API.
func (tr *tableRunner) define(kind, name string, statements []any) {
	text, err := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": statements})
	if err != nil {
		tr.t.Fatal(err)
	}
	parse := map[string]func(string) (*policy.Document, error){"key": policy.Parse, "iam": policy.ParseIdentity, "trust": policy.ParseTrust}[kind]
	if tr.policies[name] != nil {
		tr.t.Fatalf("%s is defined twice", name)
	}
	if tr.policies[name], err = parse(escaped(string(text))); err != nil {
		tr.t.Fatalf("%s: %v\n%s", name, err, text)
	}
}

// escaped replaces characters above U+00FF with JSON escapes, as key policies require.
func escaped(text string) string {
	var b strings.Builder
	for _, r := range text {
		if r > 0xff {
			fmt.Fprintf(&b, "\\u%04x", r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

func readStatement(kind string, words []string) map[string]any {
	s := map[string]any{"Effect": strings.ToUpper(words[0][:1]) + words[0][1:]}
	words = words[1:]
	list := func(element, joined string) {
		if rest, ok := strings.CutPrefix(joined, "not:"); ok {
			element, joined = "Not"+element, rest
		}
		s[element] = strings.Split(joined, ",")
	}
	if kind != "iam" {
		principals, element := words[0], "Principal"
		if rest, ok := strings.CutPrefix(principals, "not:"); ok {
			principals, element = rest, "NotPrincipal"
		}
		typed := map[string][]string{}
		for w := range strings.SplitSeq(principals, ",") {
			kind, name := named(w)
			typed[kind] = append(typed[kind], name)
		}
		s[element] = typed
		words = words[1:]
	}
	if kind != "trust" {
		s["Resource"] = "*"
	}
	list("Action", words[0])
	words = words[1:]
	if len(words) > 1 && words[0] == "on" {
		delete(s, "Resource")
		list("Resource", words[1])
		words = words[2:]
	}
	conditions := map[string]map[string][]string{}
	for len(words) >= 4 {
		if conditions[words[1]] == nil {
			conditions[words[1]] = map[string][]string{}
		}
		conditions[words[1]][words[2]] = strings.Split(words[3], "|")
		words = words[4:]
	}
	if len(conditions) > 0 {
		s["Condition"] = conditions
	}
	return s
}

// named expands a principal's shorthand into its type and name in a policy.
func named(short string) (kind, name string) {
	switch {
	case short == "*", strings.HasPrefix(short, "arn:"):
		return "AWS", short
	case strings.HasPrefix(short, "svc:"):
		return "Service", short[4:]
	case strings.HasPrefix(short, "idp:"):
		return "Federated", short[4:]
	}
	if account(short) == short { // a bare account letter, such as "A"
		return "AWS", accountID(short)
	}
	return "AWS", caller(short).ARN
}

func account(short string) string { return strings.SplitN(short, "/", 2)[0] }

func accountID(letter string) string {
	if letter == "B" {
		return accountB
	}
	return accountA
}

// caller builds a Principal from shorthand such as "A/user/alice".
func caller(short string) *policy.Principal {
	if name, ok := strings.CutPrefix(short, "svc:"); ok {
		return &policy.Principal{Kind: policy.Service, ARN: name, Service: name}
	}
	if name, ok := strings.CutPrefix(short, "idp:"); ok {
		return &policy.Principal{Kind: policy.WebIdentity, ARN: name, Provider: name}
	}
	part := strings.Split(short, "/")
	id := accountID(part[0])
	iam, sts := "arn:aws:iam::"+id+":", "arn:aws:sts::"+id+":"
	p := &policy.Principal{Account: id}
	switch part[1] {
	case "root":
		p.Kind, p.ARN, p.UserID = policy.Root, iam+"root", id
	case "user":
		p.Kind, p.ARN, p.UserName = policy.User, iam+strings.Join(part[1:], "/"), part[len(part)-1]
		p.UserID = "AIDA" + p.UserName
	case "role": // roles appear in policies and grants but never make requests
		p.ARN = iam + strings.Join(part[1:], "/")
	case "session":
		p.Kind, p.ARN, p.Role = policy.RoleSession, sts+"assumed-role/"+part[2]+"/"+part[3], iam+"role/"+part[2]
		p.UserID = "AROA" + part[2] + ":" + part[3]
		if part[2] == "linked" {
			p.ServiceLinked = true
		}
	case "federated":
		p.Kind, p.ARN, p.User = policy.FederatedUser, sts+"federated-user/"+part[2], iam+"user/broker"
	}
	return p
}

func readGrant(words []string) *keyengine.Grant {
	_, who := named(words[0])
	g := &keyengine.Grant{Issuer: accountA, Grantee: who, Operations: strings.Split(words[1], ",")}
	for i := 2; i+1 < len(words); i += 2 {
		if words[i] == "from" {
			g.Issuer = accountID(words[i+1])
			continue
		}
		var pairs []keyengine.Pair
		for p := range strings.SplitSeq(words[i+1], "|") {
			name, value, _ := strings.Cut(p, "=")
			pairs = append(pairs, keyengine.Pair{Name: name, Value: value})
		}
		if words[i] == "equals" {
			g.Equals = pairs
		} else {
			g.Subset = pairs
		}
	}
	return g
}

// byGrantee is an in-memory implementation of policy.Grants.
type byGrantee map[string]map[string]policy.Grant

func (b byGrantee) To(grantee string) iter.Seq2[string, policy.Grant] {
	return func(yield func(string, policy.Grant) bool) {
		for _, id := range slices.Sorted(maps.Keys(b[grantee])) {
			if !yield(id, b[grantee][id]) {
				return
			}
		}
	}
}

// Candidates skips grants that cannot allow the operation, as a real index may.
func (b byGrantee) Candidates(grantee, op string, context map[string]string) iter.Seq2[string, policy.Grant] {
	return func(yield func(string, policy.Grant) bool) {
		for id, g := range b.To(grantee) {
			if g.Allows(op, nil) || g.Allows(op, context) {
				if !yield(id, g) {
					return
				}
			}
		}
	}
}

func (b byGrantee) add(id, grantee string, g policy.Grant) {
	if b[grantee] == nil {
		b[grantee] = map[string]policy.Grant{}
	}
	b[grantee][id] = g
}

// decide evaluates one test case and compares the decision with want.
func (tr *tableRunner) decide(at, who, op string, settings []string, want, by string) {
	tr.t.Helper()
	tr.cases++
	if tr.because == "" {
		tr.t.Errorf("%s: no source and no reason", at)
	}
	if !strings.Contains(op, ":") {
		op = "kms:" + op
	}
	r, p := tr.call(at, who, op, append(slices.Clone(tr.given), settings...))
	got := policy.Explain(r, p)
	plain := policy.Evaluate(r, p)
	if got.Allowed != plain.Allowed {
		tr.t.Errorf("%s: Allowed is %t from Explain, but %t from Evaluate", at, got.Allowed, plain.Allowed)
	}
	if got.Reason != plain.Reason {
		tr.t.Errorf("%s: Reason is %v from Explain, but %v from Evaluate", at, got.Reason, plain.Reason)
	}
	if got.By != plain.By {
		tr.t.Errorf("%s: By is %+v from Explain, but %+v from Evaluate", at, got.By, plain.By)
	}
	if got.DelegatedBy != plain.DelegatedBy {
		tr.t.Errorf("%s: Via is %+v from Explain, but %+v from Evaluate", at, got.DelegatedBy, plain.DelegatedBy)
	}
	if got.Reason.String() != want {
		tr.t.Errorf("%s: %s %s: %v by %v, want %s\n\tbecause %s\n\tnear: %v", at, who, op, got.Reason, got.By, want, tr.because, got.NearMisses)
	}
	if got.Allowed != (got.Reason <= policy.ByGrant) {
		tr.t.Errorf("%s: allowed %t for the reason %v", at, got.Allowed, got.Reason)
	}
	if by != "" && by != got.By.String() {
		tr.t.Errorf("%s: by %q, want %q", at, got.By, by)
	}
}

func (tr *tableRunner) call(at, who, op string, settings []string) (*policy.Request, *policy.Policies) {
	values, grants := policy.Values{}, byGrantee{}
	r := &policy.Request{Principal: caller(who), Action: op, Region: "us-east-1", Now: 1_750_000_000_000, Context: values}
	r.Resource.Account = accountA
	p := &policy.Policies{Grants: grants}
	for _, s := range settings {
		name, value, ok := strings.Cut(s, "=")
		if !ok {
			tr.t.Fatalf("%s: setting %q", at, s)
		}
		switch name {
		case "key":
			p.Resource, p.IdentityOnly = tr.document(at, value), value == "none"
		case "iam":
			p.Identity = tr.attached(at, value)
		case "session":
			p.Session = tr.attached(at, value)
		case "boundary":
			p.Boundary = &tr.attached(at, value)[0]
		case "scp":
			p.Service = nil
			for level := range strings.SplitSeq(value, "/") {
				p.Service = append(p.Service, tr.attached(at, level))
			}
		case "grant":
			for id := range strings.SplitSeq(value, "|") {
				g := tr.grants[id]
				if g == nil {
					tr.t.Fatalf("%s: no grant %s", at, id)
				}
				grants.add(id, g.Grantee, g)
			}
		default:
			applySetting(r, values, name, value)
		}
	}
	if r.Resource.ARN == "" {
		r.Resource.ARN = "arn:aws:kms:" + r.Region + ":" + r.Resource.Account + ":key/1234abcd-12ab-34cd-56ef-1234567890ab"
	}
	return r, p
}

// applySetting applies a test setting, such as a tag or condition key, to the request.
func applySetting(r *policy.Request, values policy.Values, name, value string) {
	put := func(m *map[string]string, key string) {
		if *m == nil {
			*m = map[string]string{}
		}
		(*m)[key] = value
	}
	kind, key, _ := strings.Cut(name, ":")
	switch kind {
	case "ec":
		put(&r.EncryptionContext, key)
	case "tag":
		put(&r.Resource.Tags, key)
	case "ptag":
		put(&r.Principal.Tags, key)
	case "region":
		r.Region = value
	case "of":
		r.Resource.Account = accountID(value)
	case "resource":
		r.Resource.ARN = value
	case "alias":
		r.Resource.Aliases = strings.Split(value, "|")
	case "mfa":
		r.Principal.MFA, r.Principal.MFAAge = new(value == "true"), 600
	case "org":
		r.Principal.OrgID = value
	default:
		values.Set(name, strings.Split(value, "|")...)
	}
}

func (tr *tableRunner) document(at, name string) *policy.Document {
	if name == "none" {
		return nil
	}
	doc := tr.policies[name]
	if doc == nil {
		tr.t.Fatalf("%s: no policy %s", at, name)
	}
	return doc
}

func (tr *tableRunner) attached(at, names string) []policy.Attached {
	var list []policy.Attached
	for name := range strings.SplitSeq(names, "|") {
		if doc := tr.document(at, name); doc != nil {
			list = append(list, policy.Attached{Name: name, Document: doc})
		}
	}
	return list
}
