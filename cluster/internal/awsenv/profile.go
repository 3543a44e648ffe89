package awsenv

import (
	"cmp"
	"io"
	"os"
	"path/filepath"
	"strings"
)

const (
	defaultProfile = "default"
	// In Python's configparser, which botocore uses, every section inherits the keys of this one.
	inheritedSection = "DEFAULT"

	maxConfigSize = 16 << 20 // bytes, enough for tens of thousands of profiles
)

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
		path = ExpandPath(path, env)
		for _, key := range enabledKeys(ReadConfig(path), name) {
			files[key] = path
		}
	}
	return files
}

// ExpandPath expands the home directory and the variables in the name of a file of profiles, as botocore does.
func ExpandPath(path string, env func(string) string) string {
	if _, err := os.Stat(path); err != nil {
		path = os.Expand(path, env)
	}
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		return filepath.Join(env("HOME"), rest)
	}
	return path
}

// ReadConfig returns up to maxConfigSize bytes of a file, or "" if it is unreadable. Like botocore, it ignores
// pipes and devices, which may block or never end.
func ReadConfig(path string) string {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return ""
	}
	file, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer file.Close()
	text, _ := io.ReadAll(io.LimitReader(file, maxConfigSize)) // the part before an error still counts
	return string(text)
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
			inProfile = strings.Trim(name, `] "'`) == profile || line == "["+inheritedSection+"]"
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
