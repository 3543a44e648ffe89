package scenario

import (
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/scenario/language"
)

// Script is a scenario as commands for bash and a cluster, one on each line. It can be pasted: it waits where the story does. A comment
// names each refusal that is meant.
func (s *Scenario) Script() []string {
	return append([]string{"meridian up --detach", `eval "$(meridian env)"`}, scripted(flat(s.steps))...)
}

func scripted(steps []step) (lines []string) {
	for _, st := range steps {
		switch a := st.act.(type) {
		case *task:
			lines = append(append(lines, scripted(a.steps)...), awaiting(a.until)...)
		case *looking:
			if strings.HasPrefix(st.text, "wait") {
				lines = append(lines, awaiting(a.condition)...)
			}
		case *importing:
			words, _ := language.Split(st.text) // it was read before
			lines = append(lines, importLines(a, words[6:])...)
		case *call:
			lines = append(lines, typed(st)+refusal(a))
		default:
			if line := typed(st); line != "" {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

// refusal is the comment to a call that is to fail.
func refusal(c *call) string {
	for _, e := range c.expected {
		switch e.Code {
		case "":
		case language.Unavailable:
			return " # fails: no node answers"
		default:
			return " # fails: " + e.Code
		}
	}
	return ""
}

// importLines wrap 32 bytes that follow from the material's name, and import them.
func importLines(i *importing, fields []string) []string {
	fields = append([]string{"KeyId=" + i.key}, fields...)
	if !strings.Contains(strings.Join(fields, " "), "ValidTo=") {
		fields = append(fields, "ExpirationModel=KEY_MATERIAL_DOES_NOT_EXPIRE")
	}
	return []string{
		"read -r wrapping_key import_token < <(" + asking("get-parameters-for-import", i.place, i.key) +
			" --wrapping-algorithm RSAES_OAEP_SHA_256 --wrapping-key-spec RSA_2048 --query '[PublicKey,ImportToken]' --output text)",
		"wrapped=$(printf %s " + shell(i.material) + ` | openssl dgst -sha256 -binary | openssl pkeyutl -encrypt -pubin -keyform DER -inkey <(base64 -d <<<"$wrapping_key")` +
			" -pkeyopt rsa_padding_mode:oaep -pkeyopt rsa_oaep_md:sha256 | base64)",
		typedCall(&i.call, append(fields, "ImportToken=$import_token", "EncryptedKeyMaterial=$wrapped")) + refusal(&i.call),
	}
}

// asking is a call of the AWS CLI about a key.
func asking(command, place, key string) string {
	region, _, _ := strings.Cut(place, "/")
	return fmt.Sprintf("aws kms %s --region %s --key-id %s", command, region, shell(key))
}

// awaiting are the commands that return when a condition holds; none: no command shows it.
func awaiting(c condition) []string {
	until := func(command, path, says string) []string {
		return []string{fmt.Sprintf("until %s --query %s --output text 2>&1 | grep -qw %s; do sleep 1; done", command, shell(path), shell(says))}
	}
	switch c := c.(type) {
	case both:
		return append(awaiting(c.a), awaiting(c.b)...)
	case state:
		describe := asking("describe-key", c.place, c.key)
		switch {
		case c.state == missing:
			return until(describe, "KeyMetadata.KeyState", "NotFoundException")
		case c.role != "":
			return until(describe, "KeyMetadata.[KeyState,MultiRegionConfiguration.MultiRegionKeyType]", c.state+"."+c.role)
		}
		return until(describe, "KeyMetadata.KeyState", c.state)
	case rotations:
		return []string{fmt.Sprintf(`until [ "$(%s --query 'length(Rotations)')" = %d ]; do sleep 1; done`, asking("list-key-rotations", c.place, c.key), c.n)}
	case converged:
		return []string{"meridian lag --wait-converged"}
	}
	return nil // `meridian kill` and `meridian start` return when they are in force
}
