package readiness

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/aws/aws-sdk-go-v2/credentials"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// checkAccount is like check, but reads the keys through the KMS API.
func (f *fixture) checkAccount(records ...object) *Report {
	f.t.Helper()
	report, err := f.runAccount(records...)
	kmstest.OK(f.t, err)
	return report
}

func (f *fixture) runAccount(records ...object) (*Report, error) {
	file, root := f.Client().Layout, credentials.StaticCredentialsProvider{Value: endpoint.DevelopmentKey(owner)}
	e := endpoint.Endpoint{URL: "http://" + file.Addr(file.Port), HTTP: f.HTTP, Key: root}
	o := Options{Source: east, Target: west, External: true, AssumeIAM: true, Note: f.t.Logf}
	return RunAccount(f.t.Context(), e, nil, o, writeTrail(f.t, records))
}

func TestAccountGivesTheClustersReport(t *testing.T) {
	sizetest.Slow(t)
	const third = "ap-south-1"
	describe := allow(ownerRoot, nil)
	describe["Action"] = "kms:DescribeKey"
	synctest.Test(t, func(t *testing.T) {
		o := operate.Options{Regions: []string{east, west, third}, Nodes: 1}
		f := &fixture{Cluster: bubbletest.New(t, bubbletest.Options{Options: o}), t: t}
		open, closed := []object{describe, direct[0]}, []object{describe}
		onlyPrimary := []object{describe, allow(appRole, when("StringEquals", "kms:MultiRegionKeyType", "PRIMARY"))}
		works, granted, deleted, retired := f.keyWith(open, open), f.keyWith(closed, closed), f.keyWith(open, open), f.createKey(object{}, "")
		f.admin(east, "CreateAlias", object{"AliasName": "alias/a", "TargetKeyId": works})
		f.admin(west, "TagResource", object{"KeyId": f.keyWith(open, open), "Tags": []object{{"TagKey": "k", "TagValue": "v"}}})
		f.admin(east, "CreateGrant", object{
			"KeyId": granted, "GranteePrincipal": appRole, "Operations": []string{"Decrypt"},
			"Constraints": object{"EncryptionContextSubset": object{"app": "shop"}},
		})
		f.admin(west, "ScheduleKeyDeletion", object{"KeyId": deleted})
		f.admin(east, "ScheduleKeyDeletion", object{"KeyId": retired})
		managed := endpoint.Text(f.admin(east, "DescribeKey", object{"KeyId": "alias/aws/s3"}), "KeyMetadata.KeyId")
		replicaOnly := endpoint.Text(f.admin(third, "CreateKey", object{"MultiRegion": true}), "KeyMetadata.KeyId")
		f.admin(third, "ReplicateKey", object{"KeyId": replicaOnly, "ReplicaRegion": east})
		records := []object{
			trailRecord("Encrypt", works),
			trailRecord("Encrypt", works, "requestParameters.keyId", "alias/a"),
			trailRecord("Decrypt", granted, contextField, object{"app": "shop"}),
			trailRecord("Decrypt", f.keyWith(onlyPrimary, onlyPrimary)),
			trailRecord("Decrypt", f.createKey(object{"MultiRegion": false}, "")),
			trailRecord("Sign", f.createKey(object{"KeySpec": "ECC_NIST_P256", "KeyUsage": "SIGN_VERIFY"}, keyPolicy(delegate...))),
			trailRecord("Decrypt", deleted), trailRecord("Decrypt", retired), trailRecord("Decrypt", managed),
			trailRecord("Decrypt", replicaOnly),
		}
		got, want := f.checkAccount(records...), f.check(records...)
		f.expect(got, "fails alias grant key-policy no-replica replica-state single-region",
			"2 would work", "is pending deletion", "replicate-key --region "+third, "AWS managed key")
		if got.Notes, want.Notes = nil, nil; jsonText(got) != jsonText(want) {
			t.Errorf("got\n%s\nwant\n%s", got.Text(0), want.Text(0))
		}

		// A key that the account does not list has been deleted, but one that cannot be read is unknown.
		f.expect(f.checkAccount(records[0], trailRecord("Encrypt", someKey)), "works", "since disabled or deleted")
		f.expect(f.checkAccount(trailRecord("Encrypt", f.keyWith(open, direct))), "unknown missing-key",
			"cannot read arn:aws:kms:"+west, "AccessDeniedException")
	})
}

// rewriter edits the responses of a transport, to return what AWS can have but a cluster does not accept.
type rewriter struct {
	http.RoundTripper
	*strings.Replacer
}

func (r rewriter) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := r.RoundTripper.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	response.Body = io.NopCloser(strings.NewReader(r.Replace(string(body))))
	return response, err
}

func TestWhatOnlyAWSReturns(t *testing.T) {
	const formerRole = "arn:aws:iam::" + partner + ":role/former"
	inCluster(t, nil, func(f *fixture) {
		open := []object{allow(ownerRoot, nil), allow(formerRole, nil)}
		replicated, single := f.keyWith(open, open), f.createKey(object{"Policy": keyPolicy(open...)}, "")
		guarded := keyPolicy(open[0], deny(ownerRoot, when("StringEquals", "aws:username", "${aws:ResourceTag/reserved-stack}")))
		tags := []object{{"TagKey": "reserved-stack", "TagValue": "prod"}}
		tagged := f.createKey(object{"Policy": guarded, "Tags": tags}, "")
		asAWS := strings.NewReplacer(formerRole, "AROAEXAMPLEDELETED123", "reserved-", "aws:cloudformation:")
		f.HTTP = &http.Client{Transport: rewriter{f.HTTP.Transport, asAWS}}

		f.expect(f.checkAccount(trailRecord("Encrypt", replicated)), "works")
		f.expect(f.checkAccount(trailRecord("Encrypt", single)), "fails no-replica",
			"this has a risk: the policy names a deleted principal")
		f.expect(f.checkAccount(trailRecord("Encrypt", tagged)), "fails no-replica",
			"this has a risk: a policy tests aws:username")
	})
}

// An endpoint that serves one Region, whichever a request names, must not pass a key off as its own replica.
func TestEndpointThatIgnoresTheRegion(t *testing.T) {
	inCluster(t, nil, func(f *fixture) {
		open := []object{allow(ownerRoot, nil)}
		key := f.keyWith(open, open)
		f.HTTP = &http.Client{Transport: rewriter{f.HTTP.Transport, strings.NewReplacer(west, east)}}

		_, err := f.runAccount(trailRecord("Encrypt", key))
		if err == nil || !strings.Contains(err.Error(), "serves both Regions") {
			f.t.Errorf("got error %v, want one that asks for a URL that serves both Regions", err)
		}
	})
}
