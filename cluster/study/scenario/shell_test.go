package scenario_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
)

// TestShellCommands checks the translation of scenario steps into AWS CLI and meridian commands.
func TestShellCommands(t *testing.T) {
	const head = "title t\nin us-east-1 CreateKey MultiRegion=true Description=\"it's mine\"\nsave $k = KeyMetadata.KeyId\nsave $m = KeyMetadata.CurrentKeyMaterialId\n"
	s, err := scenario.Parse("test", head+`in us-east-1/1 Encrypt KeyId=$k Plaintext=text:hello as 111122223333
save $c = CiphertextBlob
in us-east-1 CreateGrant KeyId=$k GranteePrincipal=arn:aws:iam::111122223333:root Operations=["Decrypt"]
in eu-west-1 Decrypt CiphertextBlob=$c DryRun=false
partition us-east-1 -> eu-west-1
delay us-east-1 eu-west-1 10m
drop us-east-1 eu-west-1 0.5
lag aws-like
lag material 1h us-east-1 -> eu-west-1
fence eu-west-1 by force
force-promote $k in eu-west-1
proxy xks.example.com takes 1m
wait until eu-west-1 $k is Enabled REPLICA and $c decrypts in eu-west-1
check eu-west-1 $k MultiRegionConfiguration.ReplicaKeys.0.Region = eu-west-1
wait until converged
you "Kill it" until us-east-1 silent
kill us-east-1
end`)
	if err != nil {
		t.Fatal(err)
	}
	want := []string{
		`read -r k m < <(aws kms create-key --region us-east-1 --multi-region --description 'it'\''s mine' --query '[KeyMetadata.KeyId,KeyMetadata.CurrentKeyMaterialId]' --output text)`,
		`c=$(AWS_ACCESS_KEY_ID=111122223333 aws kms encrypt --region us-east-1 --key-id "$k" --plaintext fileb://<(printf %s hello) --query CiphertextBlob --output text)`,
		`aws kms create-grant --region us-east-1 --key-id "$k" --grantee-principal arn:aws:iam::111122223333:root --operations '["Decrypt"]'`,
		`aws kms decrypt --region eu-west-1 --ciphertext-blob fileb://<(base64 -d <<<"$c") --no-dry-run`,
		`meridian partition us-east-1 eu-west-1 --one-way`,
		`meridian delay us-east-1 eu-west-1 --latency 10m`,
		`meridian drop us-east-1 eu-west-1 --probability 0.5`,
		`meridian lag set aws-like`,
		`meridian lag set --link us-east-1,eu-west-1 --one-way --class material --latency 1h`,
		`meridian fence eu-west-1 --lost --force`,
		`meridian force-promote "$k" --region eu-west-1 --accept-data-loss`,
		`meridian xks-proxy set --host xks.example.com --latency 1m`,
		`meridian kill us-east-1`,
	}
	var got []string
	for _, p := range s.Parts() {
		for _, c := range p.Commands {
			got = append(got, c.Shell)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	waits := `until aws kms describe-key --region eu-west-1 --key-id "$k" --query 'KeyMetadata.[KeyState,MultiRegionConfiguration.MultiRegionKeyType]' --output text 2>&1 | grep -qw Enabled.REPLICA; do sleep 1; done`
	want = slices.Insert(want, len(want)-1, waits, "meridian lag --wait-converged")
	if got := s.Script()[2:]; !slices.Equal(got, want) {
		t.Errorf("the script is\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
