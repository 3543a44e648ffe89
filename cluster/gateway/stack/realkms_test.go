package stack

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/internal/client"
)

// missingKey is a well-formed ARN of a key that does not exist.
const missingKey = keyPrefix + "00000000-0000-4000-8000-000000000000"

// StartCluster starts real nodes in us-east-1 and eu-west-1, and a gateway that calls p.SetKMS. Package
// stack_test sets it, because the gateway imports this package.
var StartCluster func(t *testing.T, p *Proxy) Nodes

// Nodes is the cluster that StartCluster starts.
type Nodes interface {
	Client() *client.Client
	Start(name string)
	Stop(name string)
}

// withRealKMS runs test in virtual time, with a gateway and real nodes in place of fakeKMS.
func (s *scripted) withRealKMS(test func(t *testing.T)) {
	synctest.Test(s.t, func(t *testing.T) {
		s.t = t
		s.proxy.cluster.(*fixture).Nodes = StartCluster(t, s.proxy)
		s.kms.KMS = s.proxy.kms
		s.proxy.SetKMS(&s.kms)
		test(t)
	})
}

// manage sends a KMS request that must succeed, and is not recorded.
func (s *scripted) manage(region, operation string, in object) object {
	s.t.Helper()
	body, apiErr := s.kms.KMS.Call(httptest.NewRequest(http.MethodPost, "/", nil), KMSRequest{
		Caller:    Credentials{AccessKey: "test"},
		Region:    region,
		Operation: operation,
		Body:      in.encode(),
		Service:   "cloudformation",
	})
	if apiErr != nil {
		s.t.Fatalf("%s in %s failed: %v", operation, region, apiErr)
	}
	return decodeObject(body)
}

// createKey creates a key with an alias, and returns the key's ARN.
func (s *scripted) createKey(region, alias string) string {
	s.t.Helper()
	key := s.manage(region, "CreateKey", object{}).objects("KeyMetadata")[0].text("Arn")
	s.manage(region, "CreateAlias", object{"AliasName": alias, "TargetKeyId": key})
	return key
}

// change sends an operation whose only parameter is a key's ARN.
func (s *scripted) change(operation, key string) {
	s.t.Helper()
	s.manage(arnField(key, arnRegion), operation, object{"KeyId": key})
}

// allowOnly replaces a key's policy with one that allows a single action.
func (s *scripted) allowOnly(key, action string) {
	s.t.Helper()
	statement := `{"Effect":"Allow","Principal":"*","Action":"` + action + `","Resource":"*"}`
	policy := `{"Version":"2012-10-17","Statement":[` + statement + `]}`
	s.manage(arnField(key, arnRegion), "PutKeyPolicy", object{"KeyId": key, "Policy": policy})
}
