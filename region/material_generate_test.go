package region_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
)

// Slow key generation must not block other requests.
func TestKeyGenerationDoesNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.gate = make(chan struct{})
		fx.lead(0)
		slow := make(chan error, 1)
		go func() {
			_, _, err := fx.call(0, "CreateKey", "", `{"KeySpec":"HMAC_224","KeyUsage":"GENERATE_VERIFY_MAC"}`)
			slow <- err
		}()
		id := fx.key(keyspec.SymmetricDefault, keyspec.EncryptDecrypt)
		fx.do(0, "DisableKey", input("KeyId", id), nil)
		select {
		case err := <-slow:
			t.Fatalf("the call did not wait: %v", err)
		default:
		}
		close(fx.gate)
		if err := <-slow; err != nil {
			t.Error(err)
		}
	})
}

// A CreateKey whose key generation times out returns DependencyTimeoutException and creates no key.
func TestKeyGenerationTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.gate = make(chan struct{})
		fx.lead(0)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		_, err := fx.dispatch(ctx, 0, "CreateKey", &kmsapi.Call{
			RequestID: "r", Caller: kmsapi.Principal{Account: "000000000000", ARN: "arn:aws:iam::000000000000:root"},
			Raw: kmsapi.Raw{Body: []byte(`{"KeySpec":"HMAC_224","KeyUsage":"GENERATE_VERIFY_MAC"}`)},
		})
		if code(err) != kmsapi.DependencyTimeoutException {
			t.Errorf("CreateKey returned %v, want DependencyTimeoutException", err)
		}
		var keys kmsapi.ListKeysResponse
		fx.do(0, "ListKeys", `{}`, &keys)
		if len(keys.Keys) != 0 {
			t.Errorf("%d keys", len(keys.Keys))
		}
	})
}

// Key generation is expensive, so rejected requests and retries must not trigger it.
func TestRejectionsAndRetriesSkipKeyGeneration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.lead(0)
		for _, body := range []string{
			`{"KeySpec":"HMAC_256"}`,
			`{"KeySpec":"HMAC_256","KeyUsage":"SIGN_VERIFY"}`,
			`{"KeySpec":"HMAC_256","KeyUsage":"GENERATE_VERIFY_MAC","Policy":"{}"}`,
			`{"KeySpec":"HMAC_256","KeyUsage":"GENERATE_VERIFY_MAC","Tags":[{"TagKey":"aws:a","TagValue":""}]}`,
		} {
			if _, _, err := fx.call(0, "CreateKey", "", body); err == nil {
				t.Errorf("%s: no error", body)
			}
		}
		if n := fx.generated.Load(); n != 0 {
			t.Errorf("generated %d key materials for rejected requests", n)
		}
		var ids []string
		for range 3 {
			out, _, err := fx.call(1, "CreateKey", "one", `{"KeySpec":"HMAC_256","KeyUsage":"GENERATE_VERIFY_MAC"}`)
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, keyID(t, out))
		}
		if n := fx.generated.Load(); n != 1 || ids[0] != ids[1] || ids[1] != ids[2] {
			t.Errorf("%d materials for keys %s", n, fmt.Sprint(ids))
		}
	})
}

func TestMayTakeLong(t *testing.T) {
	for call, want := range map[string]bool{
		`CreateKey {"KeySpec":"RSA_4096"}`: true, `CreateKey {"CustomerMasterKeySpec":"RSA_2048"}`: true, `CreateKey {}`: false,
		`GenerateDataKeyPair {"KeyPairSpec":"RSA_3072"}`: true, `GenerateDataKeyPairWithoutPlaintext {"KeyPairSpec":"RSA_3072"}`: true,
		`GenerateDataKeyPair {"KeyPairSpec":"ECC_NIST_P256"}`: false, `GetParametersForImport {"WrappingKeySpec":"RSA_4096"}`: true,
		`Encrypt {"EncryptionContext":{"for":"RSA_4096"}}`: false,
	} {
		operation, body, _ := strings.Cut(call, " ")
		if got := region.MayTakeLong(operation, []byte(body)); got != want {
			t.Errorf("MayTakeLong(%s) = %t, want %t", call, got, want)
		}
	}
}
