package arn

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

const (
	multiPrefix = "mrk-"
	aliasPrefix = "alias/"

	// AWSAliasPrefix is the alias prefix reserved for AWS managed keys.
	AWSAliasPrefix = "alias/aws/"
	// MaxAliasBytes is the maximum length of an alias name, including the "alias/" prefix.
	MaxAliasBytes = 256
)

// NewKeyID formats 16 random bytes as a key ID: "mrk-" and 32 hexadecimal digits for a multi-Region
// key, and UUID notation otherwise.
func NewKeyID(u [16]byte, multi bool) string {
	id := make([]byte, 0, 36) // both key ID formats are 36 bytes long
	if multi {
		return string(hex.AppendEncode(append(id, multiPrefix...), u[:]))
	}
	id = hex.AppendEncode(id, u[:4])
	for _, part := range [...][]byte{u[4:6], u[6:8], u[8:10], u[10:]} {
		id = hex.AppendEncode(append(id, '-'), part)
	}
	return string(id)
}

// WithChecksum replaces the last four bytes of a key ID with a checksum of the others. By it, any server can tell an ID
// that Meridian generated from one of AWS, so the algorithm must never change.
func WithChecksum(u [16]byte) [16]byte {
	const randomBytes = 12
	sum := sha256.Sum256(append([]byte("meridian/key-id/1/"), u[:randomBytes]...))
	copy(u[randomBytes:], sum[:])
	return u
}

// HasChecksum reports whether id is a key ID with the checksum of [WithChecksum].
func HasChecksum(id string) bool {
	u, err := hex.DecodeString(strings.ReplaceAll(strings.TrimPrefix(id, multiPrefix), "-", ""))
	return err == nil && len(u) == 16 && WithChecksum([16]byte(u)) == [16]byte(u)
}

// IsMultiRegion reports whether a key ID has the multi-Region prefix "mrk-".
func IsMultiRegion(id string) bool { return strings.HasPrefix(id, multiPrefix) }

// ValidKeyID reports whether id is a well-formed single-Region or multi-Region key ID.
func ValidKeyID(id string) bool {
	if h, ok := strings.CutPrefix(id, multiPrefix); ok {
		return len(h) == 32 && all(h, isHex)
	}
	if len(id) != 36 {
		return false
	}
	for i := range len(id) {
		switch i {
		case 8, 13, 18, 23:
			if id[i] != '-' {
				return false
			}
		default:
			if !isHex(id[i]) {
				return false
			}
		}
	}
	return true
}

// ValidAliasName reports whether s is "alias/" followed by letters, digits, colons, slashes,
// underscores or hyphens. It accepts aliases that are reserved for AWS.
func ValidAliasName(s string) bool {
	name, ok := strings.CutPrefix(s, aliasPrefix)
	return ok && len(s) <= MaxAliasBytes && all(name, isAlias)
}

func isAlias(c byte) bool {
	return isLower(c) || isDigit(c) || ('A' <= c && c <= 'Z') || c == ':' || c == '/' || c == '_' || c == '-'
}
