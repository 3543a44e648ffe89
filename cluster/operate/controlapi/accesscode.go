package controlapi

import (
	"crypto/rand"
	"crypto/subtle"
	"os"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/region/layout"
)

// This file manages the short-lived code that grants access to a cluster's console and control API. The code is
// stored in the cluster directory, whose owner already has all the privileges that the code grants.

// AccessCodeTTL is the lifetime of an access code.
const AccessCodeTTL = 12 * time.Hour

// AccessCodeRequired reports whether the console and the control API require the access code. They do not
// while the cluster accepts the well-known development access keys, because any client can then
// act as every account's root anyway.
func AccessCodeRequired(c *client.Client) bool {
	keys, err := c.DevelopmentKeys()
	return err != nil || !keys.Enabled
}

// IssueAccessCode returns the cluster's access code, and rotates it after half its lifetime. The code is
// stored in the cluster directory, whose owner already has all the privileges that it gives.
func IssueAccessCode(dir layout.Dir) (string, error) {
	if code, age := read(dir); code != "" && age < AccessCodeTTL/2 {
		return code, nil
	}
	code := rand.Text()
	return code, layout.WriteText(dir.ConsoleCode(), []byte(code), 0o600)
}

// ValidAccessCode reports whether token is the cluster's current access code.
func ValidAccessCode(dir layout.Dir, token string) bool {
	code, _ := read(dir)
	return code != "" && subtle.ConstantTimeCompare([]byte(code), []byte(token)) == 1
}

// read returns the stored access code and its age, or "" if it is missing or expired.
func read(dir layout.Dir) (string, time.Duration) {
	file, err := os.Stat(dir.ConsoleCode())
	if err != nil || time.Since(file.ModTime()) > AccessCodeTTL {
		return "", 0
	}
	code, err := os.ReadFile(dir.ConsoleCode())
	if err != nil {
		return "", 0
	}
	return string(code), time.Since(file.ModTime())
}
