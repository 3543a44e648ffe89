package page

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/meridian-kms/meridian/internal/shellquote"
)

// waitLimit is the time limit of each wait in a copy.
const waitLimit = "120s"

// A step is one step of a copy, in both of its forms.
type step struct {
	lines   []string // of the scenario
	command string   // for bash, after shellPrelude
	click   int      // see replay.click
}

// shellPrelude opens a subshell, which stops at the first failure and leaves the user's environment alone. Its argument
// is the server's URL. Every command names the server, so none can reach AWS or another cluster.
const shellPrelude = `(
set -e
server=%s
settings=$(meridian --endpoint "$server" env)
eval "$settings"
kms() { AWS_PAGER= aws --endpoint-url "$server" kms "$@"; }
await() {
  local want=$1 end=$((SECONDS + 120))
  shift
  until kms "$@" --output text 2>/dev/null | grep -q "$want"; do
    if ((SECONDS >= end)); then echo "timed out waiting for $want from $*" >&2; return 1; fi
    sleep 1
  done
}
`

// A field of a request. Its value is a variable with its "$", "true", or a word.
type field struct{ name, value string }

var wordBoundary = regexp.MustCompile(`([a-z])([A-Z])`)

// dashed returns a name of the API as the AWS CLI spells it, such as key-id.
func dashed(name string) string { return strings.ToLower(wordBoundary.ReplaceAllString(name, "$1-$2")) }

func requestStep(region, operation string, fields ...field) step {
	words := []string{"in", region, operation}
	args := []string{"kms", shellquote.Join(dashed(operation), "--region", region)}
	for _, f := range fields {
		words = append(words, f.name+"="+f.value)
		args = append(args, shellquote.Join("--"+dashed(f.name)))
		switch {
		case f.value == "true":
		case f.name == "KeyId":
			args = append(args, `"`+f.value+`"`)
		default:
			args = append(args, shellquote.Join(f.value))
		}
	}
	return step{lines: []string{strings.Join(words, " ")}, command: strings.Join(args, " ")}
}

// saving makes a CreateKey save the key's ID in a variable.
func (s step) saving(variable string) step {
	s.lines = append(s.lines, "save $"+variable+" = KeyMetadata.KeyId")
	s.command = fmt.Sprintf("%s=$(%s --query KeyMetadata.KeyId --output text)", variable, s.command)
	return s
}

// failingWith makes a request expect an error.
func (s step) failingWith(code string) step {
	s.lines = append(s.lines, "expect error "+code)
	s.command += " 2>&1 | grep " + shellquote.Join(code)
	return s
}

// leftOut turns a request into a comment.
func (s step) leftOut() step {
	const prefix = "# This got no response: "
	return step{lines: []string{prefix + s.lines[0]}, command: prefix + s.command}
}

// faultStep returns a step that has the same words in a scenario and in the CLI.
func faultStep(words ...string) step {
	return step{lines: []string{strings.Join(words, " ")}, command: meridianCommand(shellquote.Join(words...))}
}

func meridianCommand(arguments string) string { return `meridian --endpoint "$server" ` + arguments }

func waitStep(condition, command string) step {
	return step{lines: []string{"wait until " + condition + " within " + waitLimit}, command: command}
}

// stateStep waits for a key's state and, if words has a second one, its role.
func stateStep(region, variable string, words []string) step {
	query := "KeyMetadata.KeyState"
	if len(words) > 1 {
		query = "'KeyMetadata.[KeyState,MultiRegionConfiguration.MultiRegionKeyType]'"
	}
	pattern := shellquote.Join(strings.Join(words, ".")) // "." matches the tab between them
	return waitStep(
		fmt.Sprintf("%s $%s is %s", region, variable, strings.Join(words, " ")),
		fmt.Sprintf(`await %s describe-key --region %s --key-id "$%s" --query %s`,
			pattern, shellquote.Join(region), variable, query),
	)
}

func respondsStep(region string) step {
	command := "await . list-keys --region " + shellquote.Join(region) + " --limit 1 --query Truncated"
	return waitStep(region+" answers", command)
}

func convergedStep() step {
	return waitStep("converged", meridianCommand("lag --wait-converged --timeout "+waitLimit))
}

func caughtUpStep(variable, primary string, replicas []string) step {
	var conditions []string
	for _, replica := range replicas {
		const format = "%s has caught up with %s in $%s"
		conditions = append(conditions,
			fmt.Sprintf(format, replica, primary, variable), fmt.Sprintf(format, primary, replica, variable))
	}
	command := fmt.Sprintf(`lag --key "$%s" --wait-converged --timeout %s`, variable, waitLimit)
	return waitStep(strings.Join(conditions, " and "), meridianCommand(command))
}
