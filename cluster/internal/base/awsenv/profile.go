package awsenv

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
)

const defaultProfile = "default"

// readProfile returns the keys that a profile sets to true, each with the file that does so.
//
// The SDK for Go is no help here: it rejects a whole profile whose credentials are incomplete, while
// other SDKs still apply its settings.
func readProfile(name string, env func(string) string) map[string]string {
	files := make(map[string]string)
	for _, path := range []string{
		cmp.Or(env("AWS_CONFIG_FILE"), "~/.aws/config"),
		cmp.Or(env("AWS_SHARED_CREDENTIALS_FILE"), "~/.aws/credentials"),
	} {
		if rest, ok := strings.CutPrefix(path, "~/"); ok {
			path = filepath.Join(env("HOME"), rest)
		}
		text, err := os.ReadFile(path)
		if err != nil {
			continue // clients cannot read it either
		}
		for _, key := range enabledKeys(string(text), name) {
			files[key] = path
		}
	}
	return files
}

// enabledKeys returns the keys that an AWS configuration file sets to true in a profile. It accepts
// whatever any SDK does, because a needless override is harmless, and a missing one is not.
func enabledKeys(text, profile string) []string {
	var keys []string
	inProfile := false
	blockIndent := -1 // of a line such as "s3 =", whose nested keys apply to one service
	for line := range strings.Lines(text) {
		if comment := strings.IndexAny(line, "#;"); comment >= 0 {
			line = line[:comment]
		}
		indent := len(line) - len(strings.TrimLeft(line, " \t"))
		line = strings.TrimSpace(line)

		if header, ok := strings.CutPrefix(line, "["); ok {
			name := strings.TrimPrefix(strings.Join(strings.Fields(header), " "), "profile ")
			inProfile = strings.Trim(name, `] "'`) == profile
			blockIndent = -1
			continue
		}

		separator := strings.IndexAny(line, "=:")
		nested := blockIndent >= 0 && indent > blockIndent
		if !inProfile || separator <= 0 || nested {
			continue
		}
		blockIndent = -1
		switch strings.ToLower(strings.Trim(line[separator+1:], " \t\"'")) {
		case "":
			blockIndent = indent
		case "true":
			keys = append(keys, strings.ToLower(strings.TrimSpace(line[:separator])))
		}
	}
	return keys
}
