package readiness

import (
	"cmp"
	"crypto/sha256"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/credentials"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/api/audit"
)

// TestPredictionsMatchRealRequests builds a random account and sends random requests to one Region.
// It then sends those that succeeded to the other Region, and compares the results with the predictions.
// Last, it runs the suggested commands, and checks with more requests that they did no harm.
func TestPredictionsMatchRealRequests(t *testing.T) {
	sizetest.Slow(t)
	first, seen := sizetest.Seed(t, 1), map[string]bool{}
	for seed := first; seed < first+sizetest.Budget(t, 3); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := &randomAccount{Rand: rand.New(rand.NewPCG(uint64(seed), 0)), regionalIAM: seed%3 == 0}
			inCluster(t, w.identity(), func(f *fixture) {
				w.fixture = f
				report := w.compare()
				for _, finding := range report.Findings {
					seen[finding.Cause] = true
				}
				for _, operation := range w.checkFixes(report) {
					seen[operation] = true
				}
			})
		})
	}
	for cause := range strings.FieldsSeq(`single-region no-replica replica-state alias key-policy grant tag iam-policy
		ReplicateKey CreateAlias CreateGrant EnableKey`) {
		if !seen[cause] && first == 1 && sizetest.Budget(t, 3) >= 3 {
			t.Errorf("no seed reached %s", cause)
		}
	}
}

type randomAccount struct {
	*fixture
	*rand.Rand
	keys    []string // IDs; key i has the alias alias/k<i> in east
	usage   map[string]string
	callers []caller
	logged  []sent // the requests that the report covers

	regionalIAM bool // IAM policies may tell the Regions apart, which makes most fixes risky
}

type caller struct {
	name string // of the user or role
	endpoint.Endpoint
}

// sent is a request to east.
type sent struct {
	caller
	operation string
	input     object
	keys      []string // ARNs, from the response
}

func pick[T any](r *randomAccount, values ...T) T { return values[r.IntN(len(values))] }

var (
	userNames = []string{"ann", "bob", "cy"}
	roleNames = []string{"web", "batch", "limited"}
	actions   = []any{
		"kms:*", "kms:*", "kms:*",
		[]string{"kms:Encrypt", "kms:Decrypt", "kms:Sign", "kms:Verify"},
		[]string{"kms:GenerateDataKey*", "kms:ReEncrypt*", "kms:DescribeKey", "kms:*Mac", "kms:GetPublicKey"},
	}
)

func (a *randomAccount) principal() string {
	return pick(a, "arn:aws:iam::"+owner+":user/"+pick(a, userNames...), "arn:aws:iam::"+owner+":role/"+pick(a, roleNames...),
		"arn:aws:sts::"+owner+":assumed-role/web/s1", "arn:aws:iam::"+partner+":user/pat", "arn:aws:iam::"+partner+":root",
		ownerRoot)
}

func (a *randomAccount) condition() object {
	return pick(
		a,
		when("StringEquals", "kms:EncryptionContext:tenant", pick(a, "a", "b")),
		when("StringNotEquals", "kms:EncryptionContext:Tenant", "c"),
		when("StringLike", "kms:EncryptionContext:order", pick(a, "1*", "*5")),
		when("NumericLessThan", "kms:EncryptionContext:order", "500"),
		when("StringEquals", "kms:EncryptionContext:tenant", "${aws:PrincipalTag/tenant}"),
		when("Null", "kms:EncryptionContext:order", pick(a, "true", "false")),
		when("ForAllValues:StringLike", "kms:EncryptionContextKeys", "tenant", "order", "x1*"),
		when("StringEquals", "aws:RequestedRegion", pick(a, east, west)),
		when("StringLike", "kms:RequestAlias", "alias/k*"),
		when("StringEquals", "kms:MultiRegionKeyType", "PRIMARY"),
		when("StringLike", "aws:userid", "*:s2"),
		when("StringEquals", "kms:SigningAlgorithm", "ECDSA_SHA_256"),
		when("StringEquals", "kms:EncryptionAlgorithm", "SYMMETRIC_DEFAULT"),
		when("Bool", "kms:ReEncryptOnSameKey", "true"),
		when("Bool", "aws:MultiFactorAuthPresent", "false"),
		when("StringNotEquals", "aws:SourceVpce", "vpce-1"),
	)
}

var regionalCondition = regexp.MustCompile(`Region|ResourceAliases`)

func (a *randomAccount) iamPolicy() []object {
	statements := []object{{"Effect": "Allow", "Action": "sts:*", "Resource": "*"}}
	for range 1 + a.IntN(3) {
		s := object{"Effect": "Allow", "Action": pick(a, actions...)}
		s["Resource"] = pick(a, "*", "*", keyARN(east, "*"), keyARN("*", "mrk-*"))
		switch a.IntN(7) {
		case 0, 1:
			s["Condition"] = when("StringEquals", "aws:ResourceTag/env", "prod")
		case 2:
			s["Condition"] = when("ForAnyValue:StringLike", "kms:ResourceAliases", "alias/k*")
		case 3:
			s["Condition"] = a.condition()
		case 4:
			s["Effect"], s["Condition"] = "Deny", a.condition()
		}
		if a.regionalIAM || !regionalCondition.MatchString(jsonText(s["Condition"])) {
			statements = append(statements, s)
		}
	}
	return []object{{"name": "own", "document": object{"Version": "2012-10-17", "Statement": statements}}}
}

func accessKey(name string) string { return fmt.Sprintf("AKIA%016s", strings.ToUpper(name)) }

func (a *randomAccount) identity() object {
	user := func(name string) object {
		return object{
			"name": name, "inlinePolicies": a.iamPolicy(), "tags": object{"tenant": pick(a, "a", "b")},
			"accessKeys": []object{{"id": accessKey(name), "secret": "a-secret-for-tests"}},
		}
	}
	var users, roles []object
	for _, name := range userNames {
		users = append(users, user(name))
	}
	for _, name := range roleNames {
		trust := object{"Effect": "Allow", "Principal": object{"AWS": owner}, "Action": "sts:*"}
		roles = append(roles, object{
			"name": name, "inlinePolicies": a.iamPolicy(), "tags": object{"tenant": "a"},
			"trustPolicy": object{"Version": "2012-10-17", "Statement": trust},
		})
	}
	return object{"accounts": []object{
		{"id": owner, "users": users, "roles": roles},
		{"id": partner, "users": []object{user("pat")}},
	}}
}

func (a *randomAccount) signIn() {
	file := a.Client().Layout
	gateway := "http://" + file.Addr(file.Port)
	add := func(name, id, secret, token string) {
		key := credentials.NewStaticCredentialsProvider(id, secret, token)
		a.callers = append(a.callers, caller{name, endpoint.Endpoint{URL: gateway, HTTP: a.HTTP, Key: key}})
	}
	for _, name := range append([]string{"pat"}, userNames...) {
		add(name, accessKey(name), "a-secret-for-tests", "")
	}
	eastOnly := jsonText(object{"Statement": object{"Effect": "Allow", "Action": "*", "Resource": keyARN(east, "*")}})
	for _, session := range [][3]string{
		{"web", "s1"},
		{"web", "s2"},
		{"batch", "s1"},
		{"limited", "s1", "&Policy=" + url.QueryEscape(eastOnly)},
		{"limited", "s2", "&Tags.member.1.Key=tenant&Tags.member.1.Value=b"},
	} {
		body := "Action=AssumeRole&Version=2011-06-15&RoleArn=arn:aws:iam::" + owner + ":role/" + session[0] +
			"&RoleSessionName=" + session[1] + session[2]
		r, err := http.NewRequestWithContext(a.t.Context(), http.MethodPost, gateway, strings.NewReader(body))
		kmstest.OK(a.t, err)
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		ann := aws.Credentials{AccessKeyID: accessKey("ann"), SecretAccessKey: "a-secret-for-tests"}
		hash := fmt.Sprintf("%x", sha256.Sum256([]byte(body)))
		kmstest.OK(a.t, v4.NewSigner().SignHTTP(a.t.Context(), ann, r, hash, "sts", east, time.Now()))
		response, err := a.HTTP.Do(r)
		kmstest.OK(a.t, err)
		text, _ := io.ReadAll(response.Body)
		response.Body.Close()
		var out struct {
			Key struct{ AccessKeyId, SecretAccessKey, SessionToken string } `xml:"AssumeRoleResult>Credentials"`
		}
		if xml.Unmarshal(text, &out) != nil || out.Key.SessionToken == "" {
			a.t.Fatalf("AssumeRole: %s", text)
		}
		add(session[0], out.Key.AccessKeyId, out.Key.SecretAccessKey, out.Key.SessionToken)
	}
}

func (a *randomAccount) statements() (list []object) {
	for range 1 + a.IntN(4) {
		s := allow(pick(a, a.principal(), a.principal(), ownerRoot), pick(a, nil, a.condition()))
		s["Action"] = pick(a, actions...)
		if a.IntN(4) == 0 {
			s = allow(pick(a, "*", a.principal()), pick(a, nil, a.condition(), a.condition()))
			s["Effect"], s["Action"] = "Deny", actions[3+a.IntN(2)]
		}
		list = append(list, s)
	}
	return list
}

// addKey creates a key. Each property of its replica is usually the same, and sometimes not.
func (a *randomAccount) addKey() {
	in := pick(a, object{}, object{}, object{}, object{}, object{"Origin": "EXTERNAL"},
		object{"KeySpec": "ECC_NIST_P256", "KeyUsage": "SIGN_VERIFY"},
		object{"KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC"})
	in["MultiRegion"], in["Policy"] = a.IntN(10) > 0, keyPolicy(a.statements()...)
	westPolicy := pick(a, in["Policy"].(string), in["Policy"].(string), keyPolicy(a.statements()...))
	if in["MultiRegion"] == false || a.IntN(5) == 0 {
		westPolicy = ""
	}
	id := a.createKey(in, westPolicy)
	pendingImport := in["Origin"] != nil && a.IntN(2) == 0
	if in["Origin"] != nil && westPolicy != "" && !pendingImport {
		a.importMaterial(west, id)
	}
	inEastAndMaybeWest := func(operation string, request object) {
		a.admin(east, operation, request)
		if westPolicy != "" && !pendingImport && a.IntN(3) > 0 {
			a.admin(west, operation, request)
		}
	}
	inEastAndMaybeWest("CreateAlias", object{"AliasName": fmt.Sprint("alias/k", len(a.keys)), "TargetKeyId": id})
	inEastAndMaybeWest("TagResource", object{"KeyId": id, "Tags": []object{{"TagKey": "env", "TagValue": "prod"}}})
	a.usage[id], _ = in["KeyUsage"].(string)
	for range a.IntN(4) {
		grant := object{"KeyId": id, "GranteePrincipal": a.principal()}
		grant["Operations"] = append([]string{"DescribeKey"}, operationsFor[a.usage[id]][0:2]...)
		if a.usage[id] == "" && a.IntN(3) > 0 {
			kind := pick(a, "EncryptionContextEquals", "EncryptionContextSubset")
			grant["Constraints"] = object{kind: object{pick(a, "tenant", "TENANT"): pick(a, "a", "b")}}
		}
		inEastAndMaybeWest("CreateGrant", grant)
	}
	switch fate := a.IntN(8); {
	case westPolicy == "" || pendingImport:
	case fate == 0:
		a.admin(west, "DisableKey", object{"KeyId": id})
	case fate == 1:
		a.admin(west, "ScheduleKeyDeletion", object{"KeyId": id})
	case fate == 2 && len(a.keys) > 0: // takes over another key's alias, unless that exists
		request := object{"AliasName": fmt.Sprint("alias/k", a.IntN(len(a.keys))), "TargetKeyId": id}
		_ = a.Client().Call(a.t.Context(), west, owner, "CreateAlias", request, nil)
	}
	a.keys = append(a.keys, id)
}

var operationsFor = map[string][]string{
	"":                    {"Encrypt", "Decrypt", "Decrypt", "GenerateDataKey", "ReEncrypt", "DescribeKey"},
	"SIGN_VERIFY":         {"Sign", "GetPublicKey", "DescribeKey"},
	"GENERATE_VERIFY_MAC": {"GenerateMac", "VerifyMac", "DescribeKey"},
}

func (a *randomAccount) keyName(i int) string {
	alias := fmt.Sprint("alias/k", i)
	return pick(a, a.keys[i], keyARN(east, a.keys[i]), alias, "arn:aws:kms:"+east+":"+owner+":"+alias)
}

func (a *randomAccount) context() object {
	context := object{
		pick(a, "tenant", "tenant", "Tenant"): pick(a, "a", "b", "c"),
		"order":                               fmt.Sprint(a.IntN(1000)),
		fmt.Sprint("x", a.IntN(30)):           fmt.Sprint(a.Uint64()),
	}
	for _, name := range slices.Sorted(maps.Keys(context)) {
		if a.IntN(5) < 2 {
			delete(context, name)
		}
	}
	return context
}

// sendRandom sends random requests to east.
func (a *randomAccount) sendRandom(n int, callers []caller) (succeeded, denied []sent) {
	type product struct{ context, data any }
	products := map[string][]product{} // ciphertexts and MACs by key ARN
	for range n {
		i := a.IntN(len(a.keys))
		s := sent{caller: pick(a, callers...), operation: pick(a, operationsFor[a.usage[a.keys[i]]]...)}
		in, created := object{"KeyId": a.keyName(i)}, product{}
		if list := products[keyARN(east, a.keys[i])]; list != nil {
			created = pick(a, list...)
		}
		switch s.operation {
		case "Encrypt":
			in["Plaintext"], in["EncryptionContext"] = "AAAA", a.context()
		case "GenerateDataKey":
			in["KeySpec"], in["EncryptionContext"] = "AES_256", a.context()
		case "Decrypt":
			in["CiphertextBlob"], in["EncryptionContext"] = created.data, created.context
			in["KeyId"] = pick(a, in["KeyId"], nil)
		case "ReEncrypt":
			in = object{
				"CiphertextBlob": created.data, "SourceEncryptionContext": created.context, "SourceKeyId": pick(a, in["KeyId"], nil),
				"DestinationKeyId": a.keyName(pick(a, i, a.IntN(len(a.keys)))), "DestinationEncryptionContext": a.context(),
			}
		case "Sign":
			in["Message"], in["SigningAlgorithm"] = "AAAA", "ECDSA_SHA_256"
		case "GenerateMac", "VerifyMac":
			in["Message"], in["MacAlgorithm"], in["Mac"] = "AAAA", "HMAC_SHA_256", created.data
		}
		if a.IntN(40) == 0 && s.name != "pat" { // the partner's request without a key would be another account's
			s.operation, in = "GenerateRandom", object{"NumberOfBytes": 8}
		}
		response, err := s.Call(a.t.Context(), east, s.operation, in)
		kmstest.OK(a.t, err)
		s.input, s.keys = in, keysIn(response)
		if response.Code == "AccessDeniedException" {
			denied = append(denied, s)
		}
		if response.Code != "" {
			continue
		}
		succeeded = append(succeeded, s)
		data := cmp.Or(endpoint.Text(response.Output, "CiphertextBlob"), endpoint.Text(response.Output, "Mac"))
		if data != "" && s.operation != "ReEncrypt" {
			products[s.keys[0]] = append(products[s.keys[0]], product{in["EncryptionContext"], data})
		}
	}
	return succeeded, denied
}

func keysIn(r endpoint.Response) (arns []string) {
	for _, field := range []string{"KeyId", "SourceKeyId", "KeyMetadata.Arn"} {
		arns = append(arns, endpoint.Text(r.Output, field))
	}
	return arns
}

// resend reports whether a request succeeds in west, with the replicas of the same keys.
func (a *randomAccount) resend(s sent) bool { return a.keysInWest(s) == fmt.Sprint(s.keys) }

// keysInWest sends a request to west, and returns the keys that it used as ARNs of east, or "" if it failed.
func (a *randomAccount) keysInWest(s sent) string {
	in := maps.Clone(s.input)
	for _, field := range []string{"KeyId", "SourceKeyId", "DestinationKeyId"} {
		if name, ok := in[field].(string); ok {
			in[field] = strings.Replace(name, east, west, 1)
		}
	}
	response, err := s.Call(a.t.Context(), west, s.operation, in)
	kmstest.OK(a.t, err)
	if response.Code != "" {
		return ""
	}
	return strings.ReplaceAll(fmt.Sprint(keysIn(response)), west, east)
}

// checkFixes runs a report's commands. Then west must allow nothing new that east denies, also to callers that the
// report has not seen, and must serve what it served before with the same keys. It returns the commands' operations.
func (a *randomAccount) checkFixes(r *Report) []string {
	succeeded, denied := a.sendRandom(1200, a.callers)
	// One key's fix may complete a ReEncrypt whose other key was too permissive already.
	denied = slices.DeleteFunc(denied, func(s sent) bool { return s.operation == "ReEncrypt" })
	requests := slices.Concat(denied, succeeded, a.logged)
	var before []string
	for _, s := range requests {
		before = append(before, a.keysInWest(s))
	}
	applied := a.applyFixes(r)
	a.t.Logf("applied %v; %d requests are denied in east", applied, len(denied))
	for i, s := range requests {
		switch after := a.keysInWest(s); {
		case before[i] != "" && after != before[i]:
			a.t.Errorf("the fixes broke %s's %s %v", s.name, s.operation, s.input)
		case before[i] == "" && after != "" && i < len(denied):
			a.t.Errorf("the fixes allowed %s's %s %v, which east denies", s.name, s.operation, s.input)
		}
	}
	return applied
}

// tally counts requests by caller, operation and the names of the keys, and then by result.
type tally map[[3]string]map[string]int

func (t tally) add(caller, operation, names, result string, n int) {
	id := [3]string{caller, operation, names}
	if t[id] == nil {
		t[id] = map[string]int{}
	}
	t[id][result] += n
}

func predicted(r *Report) tally {
	counts := tally{}
	for _, g := range r.Groups {
		caller, names := path.Base(g.Caller), ""
		if strings.Contains(g.Caller, ":assumed-role/") {
			caller = path.Base(path.Dir(g.Caller))
		}
		for _, u := range g.Keys {
			names += u.Name
		}
		counts.add(caller, g.Operation, names, g.Result, g.Requests)
	}
	return counts
}

func (a *randomAccount) compare() *Report {
	a.usage = map[string]string{}
	a.signIn()
	for range 14 {
		a.addKey()
	}
	inLog := slices.DeleteFunc(slices.Clone(a.callers), func(c caller) bool { return c.name == "cy" || c.name == "batch" })
	a.logged, _ = a.sendRandom(1500, inLog)
	requests := a.logged
	a.admin(east, "DisableKey", object{"KeyId": a.keys[0]})
	a.admin(east, "PutKeyPolicy", object{"KeyId": a.keys[1], "Policy": keyPolicy(a.statements()...)})
	fromAudit, err := a.run("")
	kmstest.OK(a.t, err)
	var trail strings.Builder
	kmstest.OK(a.t, controlapi.Inspect(a.Client()).Audit(a.t.Context(), client.AuditQuery{}, func(r *audit.Record) error {
		trail.WriteString(r.Line + "\n")
		return nil
	}))
	fromTrail, err := a.run(writeFile(a.t, "trail", trail.String()))
	kmstest.OK(a.t, err)

	used := map[string]bool{}
	for _, s := range requests {
		for _, key := range s.keys {
			used[key] = used[key] || (s.operation != "DescribeKey" && !slices.Contains(s.keys, keyARN(east, a.keys[0])))
		}
	}
	actual := tally{}
	for _, s := range requests {
		result, names := Fails, ""
		if slices.Contains(s.keys, keyARN(east, a.keys[0])) {
			result = keyRetired
		} else if s.operation == "DescribeKey" && !used[s.keys[2]] {
			result = notCounted
		} else if a.resend(s) {
			result = Works
		}
		for _, field := range []string{"KeyId", "SourceKeyId", "DestinationKeyId"} {
			name, _ := s.input[field].(string)
			names += name
		}
		actual.add(s.name, s.operation, names, result, 1)
	}
	a.t.Logf("%d requests in %d groups: %v; as CloudTrail records: %v",
		len(requests), len(fromAudit.Groups), fromAudit.Requests, fromTrail.Requests)
	for _, report := range []*Report{fromAudit, fromTrail} {
		got := predicted(report)
		if len(got) != len(actual) {
			a.t.Fatalf("%d kinds of request were predicted, but %d were sent", len(got), len(actual))
		}
		for id, want := range actual {
			// Only the records of sessions with a policy or tags lack facts, unless they count as AWS's.
			mayBeUnknown := id[0] == "limited" || report.External
			noneWrong := got[id][Works] <= want[Works] && got[id][Fails] <= want[Fails]
			allCounted := got[id][Works]+got[id][Fails]+got[id][unknown] == want[Works]+want[Fails]
			if !maps.Equal(got[id], want) && !(mayBeUnknown && got[id][unknown] > 0 && noneWrong && allCounted) {
				a.t.Errorf("%v (CloudTrail: %t): predicted %v, but got %v", id, report.External, got[id], want)
			}
		}
	}
	return fromAudit
}
