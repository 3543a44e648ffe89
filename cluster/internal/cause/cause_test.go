package cause

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
)

// sufficientMessages gives the reason why an error code of the service model has no explainer.
var sufficientMessages = map[string]string{
	"DryRunOperationException":         "it reports that the request would succeed",
	"KeyUnavailableException":          "only a fault rule returns it, and the explanation names the rule",
	"LimitExceededException":           "the message names the limit",
	"MalformedPolicyDocumentException": "explain validates the policy again, and locates each problem",
	"TagException":                     "the message names the rule that the tags break",

	"CloudHsmClusterInUseException":                           inUse,
	"CustomKeyStoreNameInUseException":                        inUse,
	"XksKeyAlreadyInUseException":                             inUse,
	"XksProxyUriEndpointInUseException":                       inUse,
	"XksProxyUriInUseException":                               inUse,
	"XksProxyVpcEndpointServiceInUseException":                inUse,
	"CloudHsmClusterInvalidConfigurationException":            fromKeyManager,
	"CloudHsmClusterNotActiveException":                       fromKeyManager,
	"CloudHsmClusterNotFoundException":                        fromKeyManager,
	"CloudHsmClusterNotRelatedException":                      fromKeyManager,
	"IncorrectTrustAnchorException":                           fromKeyManager,
	"XksKeyInvalidConfigurationException":                     fromKeyManager,
	"XksKeyNotFoundException":                                 fromKeyManager,
	"XksProxyIncorrectAuthenticationCredentialException":      fromKeyManager,
	"XksProxyInvalidConfigurationException":                   fromKeyManager,
	"XksProxyInvalidResponseException":                        fromKeyManager,
	"XksProxyUriUnreachableException":                         fromKeyManager,
	"XksProxyVpcEndpointServiceInvalidConfigurationException": fromKeyManager,
	"XksProxyVpcEndpointServiceNotFoundException":             fromKeyManager,
}

const (
	inUse          = "the message names the value that must be unique"
	fromKeyManager = "the message says how the key manager failed, and the Region knows no more"
)

func TestEveryErrorCodeIsCovered(t *testing.T) {
	text, err := os.ReadFile("../../../keyengine/kmsapi/model.json")
	if err != nil {
		t.Fatal(err)
	}
	var model struct{ Shapes map[string]any }
	if err := json.Unmarshal(text, &model); err != nil {
		t.Fatal(err)
	}
	for code := range model.Shapes {
		_, explained := explainers[code]
		_, suffices := sufficientMessages[code]
		if strings.HasSuffix(code, "Exception") && explained == suffices {
			t.Errorf("%s needs either an explainer or a reason why its message suffices", code)
		}
	}
	for code := range sufficientMessages {
		if model.Shapes[code] == nil {
			t.Errorf("%s is not in the service model", code)
		}
	}
}

func TestEveryEffectIsDescribed(t *testing.T) {
	for _, effect := range rules.Effects() {
		if effects[effect] == "" {
			t.Errorf("the effect %s has no description", effect)
		}
	}
}
