package dropin

import (
	"fmt"

	"github.com/meridian-kms/meridian/keyengine/arn"
)

// accountVariables returns the variables that set the default account, in order of precedence.
func accountVariables() []string {
	return []string{"KMS_ACCOUNT_ID", "ACCOUNT_ID", "FLOCI_DEFAULT_ACCOUNT_ID", "MINISTACK_ACCOUNT_ID"}
}

// CheckAccount returns an error if the replaced emulator would use an account that this server cannot, so that every
// ARN would differ. stored is the account of the data directory, or "" for a new one.
func CheckAccount(env func(string) string, stored string) error {
	for _, name := range accountVariables() {
		account := env(name)
		switch {
		case account == "":
		case name == "ACCOUNT_ID" && !isLocalKMS(env, "/"): // the other emulators ignore it; it may be any program's
		case !arn.ValidAccount(account):
			return fmt.Errorf("%s=%.40q is not an account ID: it must have 12 digits", name, account)
		case stored != "" && account != stored:
			return fmt.Errorf("%s is %s, but the data directory was created with the account %s: "+
				"set that account, or use another directory", name, account, stored)
		default:
			return nil
		}
	}
	return nil
}

// CheckSeedFile returns an error if KMS_SEED_PATH names a missing file. The default path may be missing, because
// set-ups repeat it whether or not they mount a file there.
func CheckSeedFile(env func(string) string) error {
	if path := env("KMS_SEED_PATH"); path != "" && path != seedFile && !exists(path) {
		return fmt.Errorf("KMS_SEED_PATH names %q, which does not exist: mount the file, or unset the variable", path)
	}
	return nil
}
