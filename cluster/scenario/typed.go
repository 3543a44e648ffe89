package scenario

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/scenario/language"
	"github.com/meridian-kms/meridian/cluster/scenario/world"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// typed returns the commands that do on a running cluster what a step does; empty: there are none. A variable of the scenario is one
// of the shell.
func typed(st step) string {
	words, err := language.Split(st.text)
	if err != nil {
		return ""
	}
	switch a := st.act.(type) {
	case *call:
		return typedCall(a, words[3:])
	case *breaking:
		return "meridian " + typedFault(a.fault)
	case *advance:
		return "meridian clock advance " + words[2]
	case *lagging:
		return typedLag(a, words[1])
	case *syncing, *heal, *process:
		return "meridian " + st.text
	case *fencing:
		return strings.TrimSpace("meridian fence " + a.region + " --lost" + byForce(a.manner))
	case *promoting:
		return fmt.Sprintf("meridian force-promote %s --region %s --accept-data-loss%s", shell(a.key), a.region, byForce(a.manner))
	case *proxying:
		return typedProxy(a.host, words[2:])
	}
	return ""
}

func byForce(m manner) string {
	if m.force {
		return " --force"
	}
	return ""
}

// typedCall is a call of the API as the AWS CLI makes it. The fields are as they stand in the text.
func typedCall(c *call, fields []string) string {
	var b strings.Builder
	if c.account != "" {
		fmt.Fprintf(&b, "AWS_ACCESS_KEY_ID=%s ", c.account)
	}
	region, _, _ := strings.Cut(c.place, "/")
	fmt.Fprintf(&b, "aws kms %s --region %s", dashed(c.operation), region)
	blobs := blobsOf(c.operation)
	for _, word := range fields {
		name, value, ok := strings.Cut(word, "=")
		switch {
		case ok && strings.HasPrefix(value, "$") && slices.Contains(blobs, name):
			fmt.Fprintf(&b, " --%s %s", dashed(name), decoded(value))
		case !ok: // as ACCOUNT, with LEVEL
		case value == "true":
			fmt.Fprintf(&b, " --%s", dashed(name))
		case value == "false":
			fmt.Fprintf(&b, " --no-%s", dashed(name))
		case strings.HasPrefix(value, language.Text):
			fmt.Fprintf(&b, " --%s fileb://<(printf %%s %s)", dashed(name), shell(language.Unquote(value[len(language.Text):])))
		default:
			fmt.Fprintf(&b, " --%s %s", dashed(name), shell(language.Unquote(value)))
		}
	}
	if len(c.saved) == 0 {
		return b.String()
	}
	var names, paths []string
	for _, s := range c.saved {
		names, paths = append(names, s.name[1:]), append(paths, query(s.path))
	}
	if len(names) == 1 {
		return fmt.Sprintf("%s=$(%s --query %s --output text)", names[0], &b, paths[0])
	}
	return fmt.Sprintf("read -r %s < <(%s --query '[%s]' --output text)", strings.Join(names, " "), &b, strings.Join(paths, ","))
}

// decoded is a variable with base64 in it, as what both versions of the AWS CLI read alike.
func decoded(variable string) string { return `fileb://<(base64 -d <<<"` + variable + `")` }

// blobsOf are the fields of a request that are bytes.
func blobsOf(operation string) (names []string) {
	op, _ := kmsapi.Lookup(operation)
	for f := range reflect.TypeOf(op.New()).Elem().Fields() {
		if f.Type == reflect.TypeFor[[]byte]() {
			names = append(names, f.Name)
		}
	}
	return names
}

// dashed is a name of the API as the AWS CLI writes it: KeyId is key-id.
func dashed(name string) string {
	return strings.ToLower(regexp.MustCompile(`([a-z])([A-Z])`).ReplaceAllString(name, "$1-$2"))
}

// query is a path as the AWS CLI writes it: Tags.0.TagKey is Tags[0].TagKey.
func query(path string) string {
	return regexp.MustCompile(`\.([0-9]+)`).ReplaceAllString(path, "[$1]")
}

// shell is a word as a shell reads it, with the variables of the scenario in it.
func shell(word string) string {
	switch {
	case regexp.MustCompile(`^[\w@%+=:,./-]+$`).MatchString(word):
		return word
	case regexp.MustCompile(`\$[a-zA-Z]`).MatchString(word):
		return `"` + strings.ReplaceAll(word, `"`, `\"`) + `"`
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

func typedFault(f world.Fault) string {
	line := fmt.Sprintf("%s %s %s", f.Kind, f.From, f.To)
	if f.Latency > 0 {
		line += " --latency " + short(f.Latency)
	}
	if f.P > 0 {
		line += " --p " + strconv.FormatFloat(f.P, 'g', -1, 64)
	}
	if f.OneWay {
		line += " --one-way"
	}
	return line
}

// short is a time without its zeros: 10m, not 10m0s.
func short(d time.Duration) string {
	return regexp.MustCompile(`([hm])(0[ms])+$`).ReplaceAllString(d.String(), "$1")
}

func typedLag(l *lagging, preset string) string {
	if !l.change {
		return "meridian lag set " + preset
	}
	line := "meridian lag set"
	if l.link.From != "" {
		line += " --link " + l.link.From + "," + l.link.To
	}
	if l.oneWay {
		line += " --one-way"
	}
	if l.class != "" {
		line += " --class " + string(l.class)
	}
	return line + " --latency " + short(l.delay.Longest())
}

func typedProxy(host string, words []string) string {
	line := "meridian xks-proxy set --host " + host
	switch words[0] {
	case "accepts":
		return "meridian xks-proxy --host " + host
	case "works":
		return line + " --fault none --delay 0s"
	case "fails":
		return line + " --fault " + words[1]
	case "takes":
		return line + " --delay " + words[1]
	case "disables":
		return line + " --disable " + words[1]
	}
	return line + " --enable " + words[1]
}
