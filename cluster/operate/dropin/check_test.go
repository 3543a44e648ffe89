package dropin

import (
	"errors"
	"strings"
	"testing"
)

func TestUnusableVariablesAreErrors(t *testing.T) {
	for _, tc := range []struct{ variables, stored, want string }{
		{"KMS_ACCOUNT_ID=123", "", "KMS_ACCOUNT_ID"},
		{"MINISTACK_ACCOUNT_ID=123", "", "MINISTACK_ACCOUNT_ID"},
		{"ACCOUNT_ID=123 KMS_REGION=eu-west-2", "", "ACCOUNT_ID"},
		{"ACCOUNT_ID=123 SERVICES=kms", "", ""},
		{"KMS_ACCOUNT_ID=111122223333 FLOCI_DEFAULT_ACCOUNT_ID=123", "111122223333", ""},
		{"KMS_ACCOUNT_ID=111122223333", "000000000000", "data directory"},
		{"KMS_SEED_PATH=missing.yaml", "", "missing.yaml"},
		{"KMS_SEED_PATH=" + seedFile, "", ""},
		{"SEED_PATH=missing.yaml", "", ""},
	} {
		values := map[string]string{}
		for variable := range strings.FieldsSeq(tc.variables) {
			name, value, _ := strings.Cut(variable, "=")
			values[name] = value
		}
		env := func(name string) string { return values[name] }
		err := errors.Join(CheckAccount(env, tc.stored), CheckSeedFile(env))
		if (err == nil) != (tc.want == "") || (err != nil && !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("%s: got %v, want %q", tc.variables, err, tc.want)
		}
	}
}
