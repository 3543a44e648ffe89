package readiness

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
)

var (
	delegate = []object{allow(ownerRoot, nil)}
	direct   = []object{allow(appRole, nil)}
)

const contextField = "requestParameters.encryptionContext"

func TestKeyAndAliasCauses(t *testing.T) {
	inCluster(t, nil, func(f *fixture) {
		single := f.createKey(object{"MultiRegion": false}, "")
		f.expect(f.check(trailRecord("Encrypt", single)), "fails single-region")

		alone := f.createKey(object{}, "")
		f.admin(east, "CreateAlias", object{"AliasName": "alias/a", "TargetKeyId": alone})
		byAlias := trailRecord("Decrypt", alone, "requestParameters.keyId", "alias/a")
		f.expect(f.check(byAlias), "fails alias no-replica", "kms:Decrypt on "+keyARN(west, alone),
			"fix: aws kms replicate-key --region us-east-1 --key-id "+alone+" --replica-region eu-west-1 --policy '{",
			"fix: aws kms create-alias --region eu-west-1 --alias-name alias/a --target-key-id "+alone+"\n")

		// Every obstacle is reported at once, and the one with the most requests first.
		id := f.keyWith(direct, nil)
		f.admin(west, "CreateAlias", object{"AliasName": "alias/b", "TargetKeyId": f.keyWith(nil, nil)})
		f.admin(east, "CreateAlias", object{"AliasName": "alias/b", "TargetKeyId": id})
		f.admin(west, "DisableKey", object{"KeyId": id})
		r := f.check(trailRecord("Encrypt", id, "requestParameters.keyId", "alias/b"), trailRecord("DescribeKey", id))
		f.expect(r, "fails alias key-policy replica-state", "no longer decrypt or verify their data with it. If you accept it, use update-alias", "fix: aws kms enable-key")
		if first := r.Findings[0]; first.Cause != "key-policy" || first.Requests != 2 {
			t.Errorf("first finding: %+v", first)
		}
		f.admin(west, "ScheduleKeyDeletion", object{"KeyId": id})
		f.expect(f.check(trailRecord("Encrypt", id)), "fails key-policy replica-state", "is pending deletion",
			"fix: aws kms cancel-key-deletion")

		imported := f.createKey(object{"Origin": "EXTERNAL"}, keyPolicy(delegate...))
		f.expect(f.check(trailRecord("Encrypt", imported)), "fails replica-state", "lacks key material")

		// After an alias has moved, Encrypt uses the new key, and Decrypt by alias fails everywhere.
		old, current := f.keyWith(direct, direct), f.keyWith(direct, direct)
		for _, region := range []string{east, west} {
			f.admin(region, "CreateAlias", object{"AliasName": "alias/c", "TargetKeyId": current})
		}
		aliasARN := "arn:aws:kms:us-east-1:" + owner + ":alias/c"
		f.expect(f.check(trailRecord("Encrypt", old, "requestParameters.keyId", aliasARN)), "works",
			"clients must replace", strings.Replace(aliasARN, east, west, 1))
		nobody := trailRecord("Encrypt", current, "requestParameters.keyId", aliasARN, "userIdentity", object{})
		f.expect(f.check(nobody), "unknown missing-fact")
		f.expect(f.check(trailRecord("Decrypt", old, "requestParameters.keyId", "alias/c")), "fails fails-in-both")
	})
}

func TestLoggedSuccessStandsInForIAM(t *testing.T) {
	sizetest.Slow(t)
	inCluster(t, nil, func(f *fixture) {
		id := f.keyWith(delegate, delegate)
		r := f.check(trailRecord("Encrypt", id), trailRecord("Decrypt", id, "requestParameters.keyId", nil))
		f.expect(r, "works", fmt.Sprintf("  %s\n    kms:Decrypt on %s\n    kms:Encrypt on %[2]s\n", appRole, keyARN(west, id)))

		r = f.check(trailRecord("Encrypt", f.keyWith(delegate, direct)))
		if f.expect(r, "works"); len(r.RequiredIAM) > 0 {
			t.Errorf("the replica's policy needs no IAM policy, but the report lists %v", r.RequiredIAM)
		}
		f.expect(f.check(trailRecord("Encrypt", f.keyWith(delegate, nil))), "fails key-policy")
		f.expect(f.check(trailRecord("Encrypt", f.keyWith(nil, nil))), "fails fails-in-both")

		// A success that a grant explains shows nothing about IAM. The grant is beyond the first page.
		id = f.keyWith(delegate, delegate)
		var records []object
		for i := range 120 {
			pair := object{"n": fmt.Sprint(i)}
			f.admin(east, "CreateGrant", object{
				"KeyId": id, "GranteePrincipal": appRole, "Operations": []string{"Encrypt"},
				"Constraints": object{"EncryptionContextSubset": pair},
			})
			records = append(records, trailRecord("Encrypt", id, contextField, pair))
		}
		f.expect(f.check(records...), "unknown"+strings.Repeat(" grant", 120), "leaves it to IAM policies")
	})
}

func TestFactsOfTheRecord(t *testing.T) {
	sizetest.Slow(t)
	viaEast := when("StringEquals", "kms:ViaService", "s3.us-east-1.amazonaws.com")
	office := when("IpAddress", "aws:SourceIp", "192.0.2.0/24")
	ownersCopy := object{"type": "AWSAccount", "principalId": "AROAPARTNERPARTNER123:s", "accountId": partner}
	inCluster(t, nil, func(f *fixture) {
		for _, c := range []struct {
			statement object
			changes   []any
			want      string
			text      string
		}{
			{allow(appRole, office), nil, "works", ""},
			{allow(appRole, office), []any{"vpcEndpointId", "vpce-1"}, "unknown missing-fact", "aws:SourceIp"},
			{allow(appRole, office), []any{"sourceIPAddress", "AWS Internal"}, "unknown missing-fact", "aws:SourceIp"},
			{allow(appRole, when("StringEquals", "aws:SourceVpce", "vpce-1")), nil, "unknown missing-fact", "aws:SourceVpce"},
			{allow(appRole, when("StringEquals", "aws:PrincipalOrgID", "o-1")), nil, "works", ""},
			{allow(appRole, when("StringEquals", "aws:PrincipalTag/t", "x")), nil, "works", ""},
			{allow(appRole, when("StringLike", "aws:UserAgent", "${aws:PrincipalTag/t}")), nil, "works", ""},
			{allow(appRole, when("StringLike", "aws:UserAgent", "Boto3/*")), nil, "works", ""},
			{allow("*", when("StringLike", "aws:userid", "AROAEXAMPLEEXAMPLE123:*")), nil, "works", ""},
			{allow("*", when("ArnEquals", "aws:PrincipalArn", appRole)), nil, "works", ""},
			{allow(appRole, when("Bool", "aws:MultiFactorAuthPresent", "false")), nil, "works", ""},
			{allow(appRole, when("DateGreaterThan", "aws:TokenIssueTime", "2026-01-01")), nil, "works", ""},
			{
				allow(appRole, when("StringEquals", "aws:SourceIdentity", "ann")),
				[]any{"userIdentity.sessionContext.sourceIdentity", "ann"},
				"works", "",
			},
			{
				allow(appRole, when("StringEquals", "kms:RecipientAttestation:PCR0", "00")),
				[]any{"additionalEventData", object{"recipient": object{}}},
				"unknown missing-fact", "PCR0",
			},
			{allow(appRole, nil), []any{"requestParameters", nil}, "unknown missing-fact", "parameters"},
			{allow(appRole, nil), []any{"userIdentity", object{"type": "Unknown"}}, "unknown missing-fact", "caller's ARN"},
			{
				allow(appRole, viaEast),
				[]any{"userIdentity.invokedBy", "s3.amazonaws.com"},
				"fails key-policy", `"kms:ViaService":["s3.eu-west-1.amazonaws.com"]`,
			},
			{allow(partner, nil), []any{"userIdentity", ownersCopy}, "works", "of account " + partner},
			{allow("arn:aws:iam::"+partner+":role/r", nil), []any{"userIdentity", ownersCopy}, "unknown missing-fact", "ARN"},
		} {
			id := f.keyWith([]object{c.statement}, []object{c.statement})
			f.expect(f.check(trailRecord("Encrypt", id, c.changes...)), c.want, c.text)
		}

		// An unknown fact does not matter if another statement decides.
		vpce := when("StringNotEquals", "aws:SourceVpce", "vpce-1")
		f.expect(f.check(trailRecord("Encrypt", f.keyWith(direct, []object{allow(appRole, vpce), direct[0]}))), "works")
		deny := allow(appRole, vpce)
		deny["Effect"] = "Deny"
		f.expect(f.check(trailRecord("Encrypt", f.keyWith(direct, []object{deny}))), "fails key-policy")
		f.expect(f.check(trailRecord("Encrypt", f.keyWith(direct, []object{direct[0], deny}))), "unknown missing-fact")
		deny["Condition"] = office
		f.expect(f.check(trailRecord("Encrypt", f.keyWith(direct, []object{direct[0], deny}))), "fails key-policy",
			`change this statement of the replica's policy: {"Action":"kms:*","Condition"`)
	})
}

func TestIAMCauses(t *testing.T) {
	role := func(name string, o object) object {
		o["Effect"], o["Action"] = "Allow", "kms:*"
		trust := object{"Statement": object{"Effect": "Allow", "Principal": object{"AWS": owner}, "Action": "sts:*"}}
		return object{"name": name, "trustPolicy": trust, "inlinePolicies": []object{{"name": "p", "document": object{"Statement": o}}}}
	}
	identity := object{"accounts": []object{{"id": owner, "roles": []object{
		role("arn", object{"Resource": keyARN(east, "*")}),
		role("tag", object{"Resource": "*", "Condition": when("StringEquals", "aws:ResourceTag/env", "prod")}),
		role("alias", object{"Resource": "*", "Condition": when("ForAnyValue:StringLike", "kms:ResourceAliases", "alias/a*")}),
	}}}}
	inCluster(t, identity, func(f *fixture) {
		id := f.keyWith(delegate, delegate)
		tags := []object{{"TagKey": "env", "TagValue": "prod"}, {"TagKey": "untested", "TagValue": "x"}}
		f.admin(east, "TagResource", object{"KeyId": id, "Tags": tags})
		f.admin(east, "CreateAlias", object{"AliasName": "alias/app", "TargetKeyId": id})
		as := func(role string) *Report {
			return f.check(trailRecord("Encrypt", id, "userIdentity.arn", "arn:aws:sts::"+owner+":assumed-role/"+role+"/s"))
		}
		f.expect(as("arn"), "fails iam-policy", "fix: allow kms:Encrypt on "+keyARN(west, id))
		f.expect(as("tag"), "fails tag", `--tags '[{"TagKey":"env","TagValue":"prod"}]'`)
		f.expect(as("alias"), "fails alias", "alias/app")
		f.expect(as("not-in-the-file"), "works", "IAM policies allow")
	})
}

func TestRequestsThatDoNotCount(t *testing.T) {
	inCluster(t, nil, func(f *fixture) {
		single, disabled := f.createKey(object{"MultiRegion": false}, ""), f.createKey(object{}, "")
		f.admin(east, "DisableKey", object{"KeyId": disabled})
		linked := "arn:aws:iam::" + owner + ":role/aws-service-role/config.amazonaws.com/AWSServiceRoleForConfig"
		r := f.check(
			trailRecord("Encrypt", single, "userIdentity", object{"type": "AWSService", "invokedBy": "logs.amazonaws.com"}),
			trailRecord("DescribeKey", single, "userIdentity.sessionContext.sessionIssuer.arn", linked),
			trailRecord("Decrypt", single, "userIdentity.invokedBy", "s3.amazonaws.com"),
			trailRecord("Encrypt", single, "requestParameters.keyId", "alias/aws/ebs"),
			trailRecord("Encrypt", disabled),
			trailRecord("Encrypt", single, "errorCode", "AccessDenied"),
			trailRecord("Encrypt", single, "awsRegion", west),
			trailRecord("Encrypt", single, "eventSource", "payment-cryptography.amazonaws.com"),
			trailRecord("Encrypt", single, "userAgent", adminapi.OperatorAgent),
			trailRecord("GetKeyPolicy", single),
			trailRecord("Encrypt", single, "eventType", "AwsVpceEvent"),
		)
		f.expect(r, "unknown", "nothing to evaluate in 11 records", "not evaluated (6 requests)", "1  GetKeyPolicy", "AWS managed key",
			"not counted: 1 request that services made with 1 single-Region key")
		if r.Requests[notCounted] != 4 || r.Requests[keyRetired] != 1 {
			t.Errorf("counts: %v", r.Requests)
		}
		foreign := []object{{"ARN": strings.Replace(keyARN(east, disabled), owner, partner, 1)}}
		f.expect(f.check(trailRecord("Encrypt", disabled, "resources", foreign)), "unknown missing-key",
			"account "+partner+" in the records matches no key", "left out shows as missing")

		// An organization's trail has other accounts' requests. They matter only if the caller is ours.
		works := trailRecord("Encrypt", f.keyWith(direct, direct))
		foreign = []object{{"ARN": strings.Replace(keyARN(east, someKey), owner, partner, 1)}}
		f.expect(f.check(works, trailRecord("Encrypt", someKey, "resources", foreign, "userIdentity.accountId", partner)), "works")
		f.expect(f.check(trailRecord("GenerateRandom", "", "userIdentity.accountId", partner)), "unknown", "other accounts")
		r = f.check(works, trailRecord("Encrypt", someKey, "resources", foreign))
		if f.expect(r, "unknown missing-key", "the keys of account "+partner); strings.Contains(r.Text(0), "--account") {
			t.Errorf("misleading note: %q", r.Notes)
		}
	})
}

func TestUnusedKeysAreCompared(t *testing.T) {
	via := func(regions ...string) []object {
		for i := range regions {
			regions[i] = "s3." + regions[i] + ".amazonaws.com"
		}
		return []object{allow(appRole, when("StringEquals", "kms:ViaService", regions...))}
	}
	with := func(principal string, action any) object {
		s := allow(principal, nil)
		s["Action"] = action
		return s
	}
	inCluster(t, nil, func(f *fixture) {
		f.keyWith(via(east), via(west))
		f.keyWith(via(east, west), via(west, east))
		f.keyWith([]object{with(appRole, []string{"kms:Encrypt", "kms:Decrypt"}), delegate[0]},
			[]object{with(owner, "kms:*"), with(appRole, "kms:decrypt"), with(appRole, "kms:Encry*")})
		f.createKey(object{"MultiRegion": false}, "")
		want := map[string][]string{
			keyARN(east, f.keyWith(via(east), via(east))): {"the key policies differ"},
			keyARN(east, f.createKey(object{}, "")):       {"no replica in eu-west-1"},
			keyARN(east, f.keyWith([]object{with(appRole, "kms:ReEncrypt*")}, []object{with(appRole, "kms:ReEncryptTo")})): {
				"the key policies differ",
			},
		}
		eastOnly := allow(appRole, nil)
		eastOnly["Resource"] = keyARN(east, "*")
		want[keyARN(east, f.keyWith([]object{eastOnly}, []object{eastOnly}))] = []string{"the key policies differ"}
		id := f.keyWith(nil, nil)
		f.admin(east, "CreateAlias", object{"AliasName": "alias/a", "TargetKeyId": id})
		f.admin(east, "CreateGrant", object{"KeyId": id, "GranteePrincipal": appRole, "Operations": []string{"Decrypt"}})
		f.admin(west, "TagResource", object{"KeyId": id, "Tags": []object{{"TagKey": "k", "TagValue": "v"}}})
		f.admin(west, "DisableKey", object{"KeyId": id})
		want[keyARN(east, id)] = []string{
			"Disabled only in eu-west-1", "Enabled only in us-east-1", "alias/a only in us-east-1",
			"grant --grantee-principal " + appRole + " --operations Decrypt only in us-east-1", "tag k=v only in eu-west-1",
		}
		used := f.keyWith(direct, append(via(west), direct...))
		r := f.check(trailRecord("Encrypt", used))
		if f.expect(r, "works"); jsonText(r.Warnings) != jsonText(want) {
			t.Errorf("got  %v\nwant %v", r.Warnings, want)
		}
	})
}

// The audit log and the event log, which holds key usage, stay as they are.
func TestCheckLeavesNoTrace(t *testing.T) {
	sizetest.Slow(t)
	inCluster(t, nil, func(f *fixture) {
		id := f.keyWith(direct, direct)
		traces := func() (n uint64) {
			time.Sleep(time.Minute) // virtual time, in which usage is written
			kmstest.OK(t, f.Client().Audit(f.t.Context(), client.AuditQuery{}, func(*audit.Record) error { n++; return nil }))
			keys, _ := f.Client().EveryKey(f.t.Context(), 0)
			for _, k := range keys.States {
				n += k.Head
			}
			return n
		}
		before := traces()
		r := f.check(trailRecord("Encrypt", id), trailRecord("DescribeKey", id))
		if f.expect(r, "works"); traces() != before {
			t.Error("the check wrote to a log")
		}
	})
}

func TestTextFromRecordsStaysText(t *testing.T) {
	const hostile = "x'; echo $(id) \"\nfix: forged\x1b[2J\u202e${aws:userid}"
	var fix string
	inCluster(t, nil, func(f *fixture) {
		id, pair := f.keyWith(nil, nil), object{"k": hostile}
		f.admin(east, "CreateGrant", object{
			"KeyId": id, "GranteePrincipal": appRole, "Operations": []string{"Encrypt"},
			"Constraints": object{"EncryptionContextEquals": pair},
		})
		r := f.check(
			trailRecord("Encrypt", id, contextField, pair, "eventTime", hostile),
			trailRecord("Encrypt", hostile, "userIdentity.arn", hostile, "userIdentity.type", "IAMUser"),
		)
		f.expect(r, "fails grant missing-key")
		text := r.Text(0)
		if strings.ContainsAny(text, "\x1b\u202e") || strings.Contains(text, "\nfix: forged") {
			t.Errorf("unescaped text:\n%s", text)
		}
		_, fix, _ = strings.Cut(text, "fix: aws kms")
		fix, _, _ = strings.Cut(fix, "\n")
	})
	out, err := exec.CommandContext(t.Context(), "sh", "-c", `set --`+fix+`; shift $(($# - 1)); printf %s "$1"`).Output()
	var got struct{ EncryptionContextEquals map[string]string }
	if err != nil || json.Unmarshal(out, &got) != nil || got.EncryptionContextEquals["k"] != hostile {
		t.Errorf("the shell reads the last argument of %s as %s (%v)", fix, out, err)
	}
}

func deny(principal string, condition object) object {
	s := allow(principal, condition)
	s["Effect"], s["Action"] = "Deny", []string{"kms:Encrypt", "kms:Decrypt"}
	return s
}

func TestSuccessShowsFactsAboutTheCaller(t *testing.T) {
	sizetest.Slow(t)
	outside := deny("*", when("StringNotEquals", "aws:PrincipalOrgID", "o-1"))
	team := func(name string) object { return allow(appRole, when("StringEquals", "aws:PrincipalTag/team", name)) }
	outsideAnd := func(key string) object {
		return deny("*", object{"StringNotEquals": object{"aws:PrincipalOrgID": "o-1", key: "x"}})
	}
	homeRegion := allow(appRole, when("StringEquals", "aws:PrincipalTag/home", "${aws:RequestedRegion}"))
	inCluster(t, nil, func(f *fixture) {
		for name, c := range map[string]struct {
			east, west []object
			works, iam bool
		}{
			"same Deny":             {[]object{direct[0], outside}, []object{outside, team("a"), direct[0]}, true, false},
			"same Deny, with IAM":   {[]object{delegate[0], outside}, []object{delegate[0], outside}, true, true},
			"Deny of two facts":     {[]object{direct[0], outsideAnd("aws:PrincipalTag/t")}, []object{direct[0], outsideAnd("aws:PrincipalTag/t")}, true, false},
			"either Allow":          {[]object{team("a"), team("b")}, []object{team("b"), team("c"), team("a")}, true, false},
			"Allow or IAM":          {[]object{team("a"), delegate[0]}, []object{team("a"), delegate[0]}, true, true},
			"one Allow is missing":  {[]object{team("a"), team("b")}, []object{team("a")}, false, false},
			"IAM may have allowed":  {[]object{team("a"), delegate[0]}, []object{team("a")}, false, false},
			"Deny only in west":     {direct, []object{direct[0], outside}, false, false},
			"denied in east by now": {nil, []object{team("a")}, false, false},
			"network":               {[]object{direct[0], outsideAnd("aws:SourceVpce")}, []object{direct[0], outsideAnd("aws:SourceVpce")}, false, false},
			"compared with Region":  {[]object{homeRegion}, []object{homeRegion}, false, false},
		} {
			r := f.check(trailRecord("Encrypt", f.keyWith(c.east, c.west)))
			if want := map[bool]string{true: Works, false: unknown}[c.works]; r.Result != want || (len(r.RequiredIAM) > 0) != c.iam {
				t.Errorf("%s: want %s, and IAM %t:\n%s", name, want, c.iam, r.Text(0))
			}
		}
	})
}

func TestRequestsThroughServices(t *testing.T) {
	const invokedBy = "userIdentity.invokedBy"
	via := func(region string) []object {
		return []object{allow(appRole, when("StringEquals", "kms:ViaService", "s3."+region+".amazonaws.com"))}
	}
	secret := func(region, name string) string {
		return "arn:aws:secretsmanager:" + region + ":" + owner + ":secret:" + name
	}
	secrets := func(region string) []object {
		return []object{allow(appRole, when("StringLike", "kms:EncryptionContext:SecretARN", secret(region, "db*")))}
	}
	inCluster(t, nil, func(f *fixture) {
		id := f.keyWith(via(east), via(west))
		f.expect(f.check(trailRecord("Decrypt", id, invokedBy, "AWS Internal", contextField, object{"aws:s3:arn": "b"})), "works")
		f.expect(f.check(trailRecord("Decrypt", id, invokedBy, "AWS Internal")), "unknown missing-fact", "kms:ViaService")
		f.expect(f.check(trailRecord("Decrypt", f.keyWith(direct, direct), invokedBy, "AWS Internal")), "works")

		read := func(id, name string, changes ...any) object {
			return trailRecord("Decrypt", id, append(changes, contextField, object{"SecretARN": secret(east, name)})...)
		}
		service := []any{invokedBy, "secretsmanager.amazonaws.com"}
		adapted, copied := f.keyWith(secrets(east), secrets(west)), f.keyWith(secrets(east), secrets(east))
		f.expect(f.check(read(adapted, "db", service...)), "works", "evaluated as that of eu-west-1")
		f.expect(f.check(read(copied, "db", service...)), "fails key-policy", secret(west, "db*"))
		f.expect(f.check(read(copied, "db")), "works") // a client sends the same context
		id = f.keyWith(direct, []object{allow(appRole, when("StringLike", "kms:EncryptionContext:SecretARN", secret(west, "a")))})
		f.expect(f.check(read(id, "a", service...), read(id, "b", service...)), "fails key-policy", "1 would work, 1 would fail")

		id = f.keyWith(nil, nil)
		function := object{"aws:lambda:FunctionArn": "arn:aws:lambda:" + east + ":" + owner + ":function:web"}
		f.admin(east, "CreateGrant", object{
			"KeyId": id, "GranteePrincipal": appRole, "Operations": []string{"Decrypt"},
			"Constraints": object{"EncryptionContextEquals": function},
		})
		r := f.check(trailRecord("Decrypt", id, contextField, function))
		if f.expect(r, "fails grant", "fix: this has a risk"); strings.Contains(r.Findings[0].Fix, east) {
			t.Errorf("the fix names the lost Region: %s", r.Findings[0].Fix)
		}
	})
}

func TestDescribeKeyIsNoUse(t *testing.T) {
	inCluster(t, nil, func(f *fixture) {
		used, idle, single := f.keyWith(direct, direct), f.keyWith(direct, nil), f.createKey(object{"MultiRegion": false}, "")
		records := []object{trailRecord("Encrypt", used), trailRecord("Decrypt", single, "userIdentity.invokedBy", "s3.amazonaws.com")}
		for _, id := range []string{used, idle, single, someKey} {
			records = append(records, trailRecord("DescribeKey", id))
		}
		f.expect(f.check(records...), "works", "2 would work", keyARN(east, idle)+"\n    the key policies differ")

		// A client's success shows nothing about the requests that a service makes with the same key.
		id := f.keyWith([]object{direct[0], delegate[0]}, direct)
		logs := trailRecord("Encrypt", id, "userIdentity", object{"type": "AWSService", "invokedBy": "logs.amazonaws.com"})
		f.expect(f.check(trailRecord("Encrypt", id), logs), "works", keyARN(east, id)+"\n    the key policies differ")
	})
}

func TestKeyFiltersTheReport(t *testing.T) {
	inCluster(t, nil, func(f *fixture) {
		good, bad := f.keyWith(direct, direct), f.createKey(object{}, "")
		f.createKey(object{}, "") // has a warning
		f.admin(east, "CreateAlias", object{"AliasName": "alias/good", "TargetKeyId": good})
		for key, want := range map[string]string{"alias/good": "works", keyARN(west, good): "works", bad: "fails no-replica"} {
			f.key = key
			r := f.check(trailRecord("Encrypt", good), trailRecord("Encrypt", bad))
			if f.expect(r, want, "1 request in"); len(r.Warnings) > 0 {
				t.Errorf("%s: warnings for other keys: %v", key, r.Warnings)
			}
		}
		f.key = "alias/typo"
		if _, err := f.run(""); !errors.Is(err, client.ErrUsage) {
			t.Errorf("an unknown key: got %v", err)
		}
	})
}
