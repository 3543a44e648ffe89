package arn

import "strings"

// MaxRegionBytes is the longest name of a Region.
const MaxRegionBytes = 32

// PartitionOf returns the partition that a Region belongs to. The Region's name decides: related
// keys never cross a partition, so the two may never disagree.
func PartitionOf(region string) string {
	prefix, rest, _ := strings.Cut(region, "-")
	second, _, _ := strings.Cut(rest, "-")
	switch {
	case prefix == "cn":
		return "aws-cn"
	case prefix == "eusc":
		return "aws-eusc"
	case prefix == "us" && second == "gov":
		return "aws-us-gov"
	case strings.HasPrefix(second, "iso") && len(second) <= len("isox"):
		return strings.TrimSuffix("aws-iso-"+second[len("iso"):], "-")
	}
	return "aws"
}

// ValidPartition reports whether p is a partition that some Region can have.
func ValidPartition(p string) bool {
	switch p {
	case "aws", "aws-cn", "aws-us-gov", "aws-eusc", "aws-iso", "aws-iso-b", "aws-iso-e", "aws-iso-f":
		return true
	}
	return false
}

// ValidRegion reports whether s has the form of a Region's name: two or three words of lower-case
// letters, then a number, joined by hyphens.
func ValidRegion(s string) bool {
	if len(s) > MaxRegionBytes {
		return false
	}
	words := 0
	word, rest, more := strings.Cut(s, "-")
	for ; more; word, rest, more = strings.Cut(rest, "-") {
		if words++; !all(word, isLower) {
			return false
		}
	}
	return (words == 2 || words == 3) && all(word, isDigit) && ValidPartition(PartitionOf(s))
}

// ValidAccount reports whether s is an account id: twelve digits.
func ValidAccount(s string) bool { return len(s) == 12 && all(s, isDigit) }

func isLower(c byte) bool { return 'a' <= c && c <= 'z' }
func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// isHex asks a table: the digits of a key id are random, so a processor would guess every other branch wrong.
func isHex(c byte) bool { return hexDigits[c] }

var hexDigits = func() (is [256]bool) {
	for _, c := range "0123456789abcdef" {
		is[c] = true
	}
	return is
}()

// all reports whether s is not empty and each byte of it is ok.
func all(s string, ok func(byte) bool) bool {
	for i := range len(s) {
		if !ok(s[i]) {
			return false
		}
	}
	return s != ""
}
