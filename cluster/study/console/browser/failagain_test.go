//go:build browser

package browser

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"
)

// failAgain presses the button of the newest request with the given operation, and returns the rule's description.
func (ins inspector) failAgain(operation string) string {
	ins.Helper()
	ins.visit("keys", "Keys")
	ins.visit("requests?operation="+operation, "Requests")
	ins.submit("#view tbody tr:first-child .again")
	ins.waitText("#notice", "Add rule: r")
	rule := "rule " + strings.TrimSuffix(strings.TrimPrefix(ins.text("#notice"), "Add rule: "), "Dismiss")
	ins.waitText("#injected-faults", rule)
	return ins.text("#injected-faults")
}

func TestFailAgainRepeatsAReEncrypt(t *testing.T) {
	p, _ := openView(t, "/requests")
	a, b, c := p.createKey(), p.createKey(), p.createKey()
	blobs := map[string]string{}
	for _, key := range []string{a, b} {
		var encrypted struct{ CiphertextBlob string }
		p.kms("Encrypt", map[string]any{"KeyId": key, "Plaintext": "aGk="}, &encrypted)
		blobs[key] = encrypted.CiphertextBlob
	}
	reEncrypt := func(from, to string) string {
		var failure struct{ Message string }
		p.kms("ReEncrypt", map[string]any{"CiphertextBlob": blobs[from], "DestinationKeyId": to}, &failure)
		return failure.Message
	}
	p.kms("DisableKey", map[string]any{"KeyId": a}, nil)
	first := reEncrypt(a, b)
	p.kms("EnableKey", map[string]any{"KeyId": a}, nil)
	p.failAgain("ReEncrypt")
	for _, to := range []string{c, a} {
		if message := reEncrypt(b, to); message != "" {
			t.Errorf("B to another key fails: %s", message)
		}
	}
	if message := reEncrypt(a, b); message != first {
		t.Errorf("A to B fails with %q, want %q", message, first)
	}

	var grant struct{ GrantToken string }
	p.kms("CreateGrant", map[string]any{"KeyId": a, "GranteePrincipal": "arn:aws:iam::000000000000:root", "Operations": []string{"RetireGrant"}}, &grant)
	p.kms("RetireGrant", map[string]any{"GrantToken": grant.GrantToken}, nil)
	p.kms("ListAliases", map[string]any{}, nil)
	p.visit("requests", "Requests")
	p.waitText("#view tbody tr", "ListAliases")
	if n := value[int](p.page, `document.querySelectorAll('#view tbody tr:nth-child(-n+2) .again').length`); n > 0 {
		t.Errorf("%d requests that name no key have a button", n)
	}
	p.audit("requests")
}

func TestFailAgainKeepsTheFailureAndTheCaller(t *testing.T) {
	address, _ := startBinary(t, "serve", []string{east}, 1, "--identity", identityFile(t, true))
	p := inspector{open(t, address+"/_meridian/#/requests", 1280, 800)}
	key := p.createKey()
	deniedBySessionPolicy(t, address, key)
	p.waitText("[data-label=Caller]", "assumed-role/app/test")
	p.failAgain("Encrypt")
	var encrypted struct{ CiphertextBlob string }
	if p.kms("Encrypt", map[string]any{"KeyId": key, "Plaintext": "aGk="}, &encrypted); encrypted.CiphertextBlob == "" {
		t.Error("the rule denies another caller")
	}
	deniedBySessionPolicy(t, address, key)
	p.waitText("#view tbody tr", "error (rule r1)")

	control(t, address, `POST /rules {"effect": "outage", "mode": "hang", "operation": "ListKeys", "count": 1}`)
	ctx, giveUp := context.WithCancel(t.Context())
	var client sync.WaitGroup
	client.Go(func() {
		root := credentials.NewStaticCredentialsProvider("test", "test", "")
		_, _ = kms.New(kms.Options{Region: east, BaseEndpoint: &address, Credentials: root}).ListKeys(ctx, nil)
	})
	p.visit("requests", "Requests")
	p.waitText("#view tbody tr", "no response")
	giveUp()
	client.Wait()
	if rule := p.failAgain("ListKeys"); !strings.Contains(rule, "outage (hang)") {
		t.Errorf("the rule for a request that hung is %q", rule)
	}
}
