package scenario

import (
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
)

// Script translates the scenario into bash commands for a real cluster, one per line. The script
// waits for the same conditions where a command can observe them, so it can be pasted whole.
// Requests that are expected to fail carry a "# fails" comment.
func (s *Scenario) Script() []string {
	if s.usesIAMRoles { // only sim has them
		return []string{"meridian scenario run " + shellQuote(s.Name)}
	}
	if s.catchesUncommittedEntry() {
		return []string{"meridian up --detach", "meridian scenario run " + shellQuote(s.Name) + " --world cluster"}
	}

	// Saving a node needs jq, so omit that if only checks use the node.
	steps := flatten(s.steps)
	used := language.Variables(strings.Join(scriptLines(steps), "\n"))
	steps = slices.DeleteFunc(steps, func(st step) bool {
		save, ok := st.action.(*saveNodeAction)
		return ok && !slices.Contains(used, save.name)
	})
	return append([]string{"meridian up --detach", `eval "$(meridian env)"`}, scriptLines(steps)...)
}

func scriptLines(steps []step) (lines []string) {
	for _, st := range steps {
		switch a := st.action.(type) {
		case *taskAction:
			lines = append(append(lines, scriptLines(a.steps)...), waitCommands(a.until)...)
		case *pollAction:
			switch a.verb {
			case "wait":
				lines = append(lines, waitCommands(a.condition)...)
			case "hold": // the next steps may depend on what happens meanwhile, such as an election
				lines = append(lines, sleepCommand(a.limit))
			}
		case *importAction:
			lines = append(lines, importLines(a)...)
		case *requestAction:
			lines = append(lines, shellCommand(st)+failureComment(a))
		default:
			if line := shellCommand(st); line != "" {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

// failureComment returns the shell comment for a request that is expected to fail, or "".
func failureComment(ra *requestAction) string {
	for _, e := range ra.expected {
		switch e.Code {
		case "":
		case anyError:
			return " # fails"
		case language.Unavailable:
			return " # fails: no node answers"
		default:
			return " # fails: " + e.Code
		}
	}
	return ""
}

// importLines returns shell commands that derive 32 bytes of key material from its name, wrap them
// and import them.
func importLines(i *importAction) []string {
	fields := slices.Clone(i.fields)
	if !strings.Contains(strings.Join(fields, " "), "ValidTo=") {
		fields = append(fields, "ExpirationModel=KEY_MATERIAL_DOES_NOT_EXPIRE")
	}
	fields = append(fields, "ImportToken=$import_token", "EncryptedKeyMaterial=$wrapped")
	getParameters := keyCommand("get-parameters-for-import", i.place, i.key) +
		" --wrapping-algorithm RSAES_OAEP_SHA_256 --wrapping-key-spec RSA_2048" +
		" --query '[PublicKey,ImportToken]' --output text"
	derive := "printf %s " + shellQuote(i.material) + " | openssl dgst -sha256 -binary"
	const wrap = `openssl pkeyutl -encrypt -pubin -keyform DER -inkey <(base64 -d <<<"$wrapping_key")` +
		" -pkeyopt rsa_padding_mode:oaep -pkeyopt rsa_oaep_md:sha256"
	return []string{
		"read -r wrapping_key import_token < <(" + getParameters + ")",
		"wrapped=$(" + derive + " | " + wrap + " | base64)",
		awsCommand(&i.requestAction, fields) + failureComment(&i.requestAction),
	}
}

// keyCommand returns an AWS CLI command line that operates on one key.
func keyCommand(command, place, key string) string {
	region, _, _ := strings.Cut(place, "/")
	return fmt.Sprintf("aws kms %s --region %s --key-id %s", command, region, shellQuote(key))
}

// waitCommands returns shell commands that block until the condition holds, or nil if no command
// can observe it.
func waitCommands(c condition) []string {
	until := func(command, path, want string) []string {
		const loop = "until %s --query %s --output text 2>&1 | grep -qw %s; do sleep 1; done"
		return []string{fmt.Sprintf(loop, command, shellQuote(path), shellQuote(want))}
	}
	switch c := c.(type) {
	case andCondition:
		return append(waitCommands(c.left), waitCommands(c.right)...)
	case keyStateCondition:
		describe := keyCommand("describe-key", c.place, c.key)
		switch {
		case c.state == missing:
			return until(describe, "KeyMetadata.KeyState", "NotFoundException")
		case c.state == "":
			return until(describe, "KeyMetadata.MultiRegionConfiguration.MultiRegionKeyType", c.role)
		case c.role != "":
			const stateAndRole = "KeyMetadata.[KeyState,MultiRegionConfiguration.MultiRegionKeyType]"
			return until(describe, stateAndRole, c.state+"."+c.role) // grep's "." matches the tab between them
		}
		return until(describe, "KeyMetadata.KeyState", c.state)
	case rotationsCondition:
		list := keyCommand("list-key-rotations", c.place, c.key)
		if isAlias(c.key) { // ListKeyRotations takes none
			describe := keyCommand("describe-key", c.place, c.key) + " --query KeyMetadata.KeyId --output text"
			list = "key=$(" + describe + "); " + keyCommand("list-key-rotations", c.place, "$key")
		}
		return []string{fmt.Sprintf(`until [ "$(%s --query 'length(Rotations)')" = %d ]; do sleep 1; done`, list, c.n)}
	case convergedCondition:
		return []string{"meridian lag --wait-converged"}
	}
	return nil // no wait is needed after `meridian kill` or `meridian start`, which are synchronous
}
