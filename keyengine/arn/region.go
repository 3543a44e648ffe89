package arn

import "strings"

// maxRegionBytes is the maximum length of a Region name.
const maxRegionBytes = 32

// PartitionOf derives the AWS partition, such as aws-cn, from a Region name. Multi-Region keys
// never span partitions.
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

// ValidPartition reports whether p is a known AWS partition.
func ValidPartition(p string) bool {
	switch p {
	case "aws", "aws-cn", "aws-us-gov", "aws-eusc", "aws-iso", "aws-iso-b", "aws-iso-e", "aws-iso-f":
		return true
	}
	return false
}

// ValidRegion reports whether s is a well-formed Region name: two or three lowercase words and a
// number, separated by hyphens.
func ValidRegion(s string) bool {
	if len(s) > maxRegionBytes {
		return false
	}
	words := 0
	word, rest, more := strings.Cut(s, "-")
	for ; more; word, rest, more = strings.Cut(rest, "-") {
		words++
		if !all(word, isLower) {
			return false
		}
	}
	return (words == 2 || words == 3) && all(word, isDigit) && ValidPartition(PartitionOf(s))
}

// ValidAccount reports whether s is a 12-digit AWS account ID.
func ValidAccount(s string) bool { return len(s) == 12 && all(s, isDigit) }

func isLower(c byte) bool { return 'a' <= c && c <= 'z' }
func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// isHex uses a lookup table, because range checks on random key IDs cause branch mispredictions.
func isHex(c byte) bool { return hexDigits[c] }

var hexDigits = func() (is [256]bool) {
	for _, c := range "0123456789abcdef" {
		is[c] = true
	}
	return is
}()

// all reports whether s is non-empty and every byte satisfies ok.
func all(s string, ok func(byte) bool) bool {
	for i := range len(s) {
		if !ok(s[i]) {
			return false
		}
	}
	return s != ""
}
