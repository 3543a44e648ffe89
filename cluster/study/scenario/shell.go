package scenario

import (
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/internal/responsepath"
	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// shellCommand returns the shell command that performs a step on a running cluster, or "" if there
// is none. Scenario variables become shell variables.
func shellCommand(st step) string {
	switch a := st.action.(type) {
	case *requestAction:
		if isRole(a.caller) { // it has no credentials on a real cluster
			return ""
		}
		return awsCommand(a, a.fields)
	case *sleepAction:
		return sleepCommand(a.d)
	case *faultAction:
		return "meridian " + faultCommand(a.fault)
	case *isolateAction:
		var commands []string
		for _, f := range a.faults {
			commands = append(commands, "meridian "+faultCommand(f))
		}
		return strings.Join(commands, " && ")
	case *saveNodeAction:
		return saveNodeCommand(a)
	case *advanceAction:
		return "meridian clock advance " + a.text
	case *lagAction:
		return lagCommand(a)
	case *healAction:
		if faultspec.CheckHeal(a.from, a.to) != nil {
			return "meridian heal # all faults, because the command takes no role in a list"
		}
		return "meridian " + strings.TrimPrefix(st.text, "meridian ")
	case *syncAction, *processAction:
		return "meridian " + strings.TrimPrefix(st.text, "meridian ")
	case *fenceAction:
		return strings.TrimSpace("meridian fence " + a.region + " --lost" + forceFlag(a.operatorOptions))
	case *promoteAction:
		return fmt.Sprintf("meridian force-promote %s --region %s --accept-data-loss%s",
			shellQuote(a.key), a.region, forceFlag(a.operatorOptions))
	case *proxyAction:
		words, _ := language.Split(st.text)    // cannot fail: the line has already been parsed
		return proxyCommand(a.host, words[2:]) // the words after "proxy HOST"
	}
	return ""
}

func sleepCommand(d time.Duration) string { return fmt.Sprint("sleep ", d.Seconds()) }

// saveNodeCommand returns a command that assigns a node's name to a shell variable. For a role, it waits for a leader.
func saveNodeCommand(a *saveNodeAction) string {
	region, role, _ := strings.Cut(a.place, "/")
	filter := fmt.Sprintf(`.regions[] | select(.region == %q and .leader != "") | .leader`, region)
	switch role {
	case noderole.Leader:
	case noderole.Follower:
		filter += ` as $l | first(.nodes[] | select(.name != $l and .state == "running" and .readReplica != true)).name`
	default:
		return a.name[1:] + "=" + asWritten(a.place)
	}
	const loop = "until %s=$(meridian status -o json | jq -er %s); do sleep 1; done"
	return fmt.Sprintf(loop, a.name[1:], shellquote.Join(filter))
}

func forceFlag(o operatorOptions) string {
	if o.force {
		return " --force"
	}
	return ""
}

// awsCommand returns the AWS CLI command for a scenario's request. The fields are the unparsed Field=value words
// from the scenario. If the scenario saves fields of the response, the command assigns them to shell variables.
func awsCommand(ra *requestAction, fields []string) string {
	var b strings.Builder
	if ra.caller != "" { // the emulator accepts an account ID as an access key for that account
		fmt.Fprintf(&b, "AWS_ACCESS_KEY_ID=%s ", ra.caller)
	}
	region, _, _ := strings.Cut(ra.place, "/") // a place is a Region, or a node such as "us-east-1/2"
	fmt.Fprintf(&b, "aws kms %s --region %s", kebabCase(ra.operation), region)
	blobs := blobFields(ra.operation)
	for _, word := range fields {
		name, value, _ := strings.Cut(word, "=")
		switch {
		case ra.shorthand[name] != nil: // expanded, because the AWS CLI's own shorthand is stricter
			fmt.Fprintf(&b, " --%s %s", kebabCase(name), shellQuote(argumentText(ra.input[name])))
		case strings.HasPrefix(value, "$") && slices.Contains(blobs, name): // a variable that holds base64
			fmt.Fprintf(&b, " --%s %s", kebabCase(name), blobArgument(value))
		case value == "true":
			fmt.Fprintf(&b, " --%s", kebabCase(name))
		case value == "false":
			fmt.Fprintf(&b, " --no-%s", kebabCase(name))
		case strings.HasPrefix(value, language.Text): // a blob written as text, as in Plaintext=text:hello
			text := language.Unquote(value[len(language.Text):])
			fmt.Fprintf(&b, " --%s fileb://<(printf %%s %s)", kebabCase(name), shellQuote(text))
		default:
			fmt.Fprintf(&b, " --%s %s", kebabCase(name), shellQuote(language.Unquote(value)))
		}
	}
	return withCaptures(b.String(), ra.operation, ra.captures)
}

// argumentText returns a string as it is, and any other decoded JSON value as JSON.
func argumentText(v any) string {
	if text, isText := v.(string); isText {
		return text
	}
	encoded, _ := json.Marshal(v) // cannot fail for decoded JSON
	return string(encoded)
}

// withCaptures extends an AWS CLI command so that it saves the captured response fields in shell
// variables.
func withCaptures(command, operation string, captures []capture) string {
	if len(captures) == 0 {
		return command
	}
	var names, paths []string
	for _, s := range captures {
		names = append(names, s.name[1:])
		paths = append(paths, jmesPath(responsepath.Canonical(operation, s.path)))
	}
	if len(names) == 1 {
		return fmt.Sprintf("%s=$(%s --query %s --output text)", names[0], command, paths[0])
	}
	return fmt.Sprintf("read -r %s < <(%s --query '[%s]' --output text)",
		strings.Join(names, " "), command, strings.Join(paths, ","))
}

// blobArgument returns a fileb:// argument that decodes a base64 shell variable. AWS CLI v1 and v2
// interpret inline blobs differently but treat fileb:// alike.
func blobArgument(variable string) string { return `fileb://<(base64 -d <<<"` + variable + `")` }

// blobFields returns the names of the operation's []byte request fields.
func blobFields(operation string) (names []string) {
	op, _ := kmsapi.Lookup(operation)
	for f := range reflect.TypeOf(op.New()).Elem().Fields() {
		if f.Type == reflect.TypeFor[[]byte]() {
			names = append(names, f.Name)
		}
	}
	return names
}

// kebabCase converts an API name to its AWS CLI spelling, such as KeyId to key-id.
func kebabCase(name string) string {
	return strings.ToLower(regexp.MustCompile(`([a-z])([A-Z])`).ReplaceAllString(name, "$1-$2"))
}

// jmesPath converts a scenario path to AWS CLI --query syntax, such as Tags.0.TagKey to
// Tags[0].TagKey.
func jmesPath(path string) string {
	return regexp.MustCompile(`\.([0-9]+)`).ReplaceAllString(path, "[$1]")
}

var shellVariable = regexp.MustCompile(`\$[a-zA-Z][a-zA-Z0-9]*`)

// shellQuote quotes a word for bash if necessary, leaving $variables expandable.
func shellQuote(word string) string {
	variables := shellVariable.FindAllString(word, -1)
	var quoted strings.Builder
	for i, literal := range shellVariable.Split(word, -1) {
		if literal != "" || word == "" {
			quoted.WriteString(shellquote.Join(literal))
		}
		if i < len(variables) {
			quoted.WriteString(`"` + variables[i] + `"`)
		}
	}
	return quoted.String()
}

func faultCommand(f world.Fault) string {
	line := fmt.Sprintf("%s %s %s", f.Kind, asWritten(f.From), asWritten(f.To))
	if f.Latency > 0 {
		line += " --latency " + shortDuration(f.Latency)
	}
	if f.Jitter > 0 {
		line += " --jitter " + shortDuration(f.Jitter)
	}
	if f.P > 0 {
		line += " --probability " + strconv.FormatFloat(f.P, 'g', -1, 64)
	}
	if f.OneWay {
		line += " --one-way"
	}
	if f.For > 0 {
		line += " --for " + shortDuration(f.For)
	}
	return line
}

// shortDuration formats d without trailing zero units: "10m" rather than "10m0s".
func shortDuration(d time.Duration) string {
	return regexp.MustCompile(`([hm])(0[ms])+$`).ReplaceAllString(d.String(), "$1")
}

func lagCommand(l *lagAction) string {
	if l.Preset != nil {
		return "meridian lag set " + l.Preset.Name
	}
	line := "meridian lag set"
	if l.Link.From != "" {
		line += " --link " + l.Link.From + "," + l.Link.To
	}
	if l.OneWay {
		line += " --one-way"
	}
	if l.Class != "" {
		line += " --class " + string(l.Class)
	}
	return line + " --latency " + shortDuration(l.Latency)
}

func proxyCommand(host string, words []string) string {
	line := "meridian xks-proxy set --host " + host
	switch words[0] {
	case "accepts":
		return "meridian xks-proxy --host " + host
	case "works":
		return line + " --fault none --latency 0s"
	case "fails":
		return line + " --fault " + words[1]
	case "takes":
		return line + " --latency " + words[1]
	case "disables":
		return line + " --disable " + shellquote.Join(words[1])
	}
	return line + " --enable " + shellquote.Join(words[1])
}
