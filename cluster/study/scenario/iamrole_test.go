package scenario_test

import (
	"strings"
	"testing"
)

const appRole = "arn:aws:iam::000000000000:role/team/app"

// allowing returns a key policy for the account's root user and another principal.
func allowing(principal, rootAction string) string {
	return ` Policy={"Version":"2012-10-17","Statement":[
{"Effect":"Allow","Principal":{"AWS":"000000000000"},"Action":` + rootAction + `,"Resource":"*"},
{"Effect":"Allow","Principal":{"AWS":"` + principal + `"},"Action":"kms:*","Resource":"*"}]}` + "\n"
}

func TestKeyPolicyAndGrantsDecideForIAMRole(t *testing.T) {
	const (
		partner = "arn:aws:iam::444455556666:role/app"
		denied  = "\nexpect error AccessDeniedException\n"
		encrypt = "in us-east-1 Encrypt KeyId=arn:aws:kms:us-east-1:000000000000:key/$k Plaintext=text:x as "
		putEast = "in us-east-1 PutKeyPolicy KeyId=$k"
		putWest = "in eu-west-1 PutKeyPolicy KeyId=$k"
		all     = `"kms:*"`
	)
	for name, steps := range map[string]string{
		"default policy": encrypt + appRole + denied + encrypt + partner + denied,
		"no key":         "in us-east-1 CreateKey Tags=TagKey=a,TagValue=b as " + appRole + denied,
		"other account":  putEast + allowing("444455556666", all) + encrypt + partner,
		"grant after the role's first use": encrypt + appRole + denied +
			"in us-east-1 CreateGrant KeyId=$k Operations=Encrypt GranteePrincipal=" + appRole + "\n" +
			"in us-east-1 CreateGrant KeyId=$k Operations=Encrypt GranteePrincipal=" + appRole + "2\n" +
			encrypt + appRole + "2\n" + encrypt + appRole + "\n" + encrypt + appRole + "3" + denied,
		"ciphertext keeps its role": putEast + allowing(appRole, all) + encrypt + appRole + `
save $d = CiphertextBlob
check $d decrypts in us-east-1 and $d fails in eu-west-1 AccessDeniedException
check $d decrypts in eu-west-1 as 000000000000 and invariants hold`,
		"both Regions authorize a move": putEast + allowing(appRole, all) + movePrimary + " as " + appRole + denied +
			putWest + allowing(appRole, all) + movePrimary + " as " + appRole + "\nwait until eu-west-1 $k is Enabled PRIMARY",
	} {
		t.Run(name, func(t *testing.T) {
			report, out := runSimulated(t, replicated+steps)
			checkPassed(t, report, out)
		})
	}
}

func TestInvariantsAdmitAnUncheckedCiphertext(t *testing.T) {
	const manage = `["kms:PutKeyPolicy","kms:DescribeKey"]`
	_, out := runText(t, withKey+"in us-east-1 PutKeyPolicy KeyId=$k"+allowing(appRole, manage)+
		"in us-east-1 Encrypt KeyId=$k Plaintext=text:x as "+appRole+"\nsave $c = CiphertextBlob\n"+
		"in us-east-1 PutKeyPolicy KeyId=$k"+allowing(appRole+"2", manage)+"check invariants hold")
	if !strings.Contains(out, "warning: $c was not checked in us-east-1") {
		t.Error(out)
	}
}
