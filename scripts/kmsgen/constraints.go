package main

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// constraints generates the table of validation rules for request shapes, one shape per line. The
// rules come from the service model. Where AWS's actual validation differs from the model, the table named
// observed supplies the difference.
func (g *generator) constraints(out *bytes.Buffer) error {
	fmt.Fprintf(out, "import \"regexp\"\n\n")
	fmt.Fprintf(out, "// constraints holds the validation rules of request shapes, by shape name. It is read-only.\n")
	fmt.Fprintf(out, "var constraints = map[string]constraint{\n")
	for _, name := range g.requestShapes {
		s := g.Shapes.by[name]
		if !g.constrained(name) {
			continue
		}
		fmt.Fprintf(out, "%q: {", name)
		if s.Min != nil && *s.Min > 0 {
			fmt.Fprintf(out, "min: %d, ", *s.Min)
		}
		if s.Max != nil {
			fmt.Fprintf(out, "max: %d, ", *s.Max)
		}
		if pattern := cmp.Or(s.Pattern, observed[name].pattern); pattern != "" {
			expression := goPattern(pattern)
			if _, err := regexp.Compile(expression); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			fmt.Fprintf(out, "source: %q, pattern: regexp.MustCompile(%q), ", pattern, expression)
		}
		writeStrings(out, "enum", inMessageOrder(s.Enum))
		writeStrings(out, "shownEnum", observed[name].shownEnum)
		writeStrings(out, "alsoValid", observed[name].alsoValid)
		if s.Sensitive {
			fmt.Fprintf(out, "secret: true, ")
		}
		if s.Member != nil { // a list's element
			fmt.Fprintf(out, "each: %q, ", s.Member.Shape)
		}
		fmt.Fprintf(out, "},\n")
	}
	fmt.Fprintf(out, "}\n")
	return nil
}

// constrained reports whether the named shape, or its element shape if it is a list, has validation
// rules.
func (g *generator) constrained(name string) bool {
	s := g.Shapes.by[name]
	return s.constrained() || (s.Member != nil && g.constrained(s.Member.Shape))
}

// observed records, by shape, where AWS's actual validation differs from its service model.
var observed = map[string]struct {
	pattern   string   // pattern that AWS enforces but the model omits
	shownEnum []string // values that AWS's error message lists instead of the valid ones
	alsoValid []string // values outside the enum that pass AWS's validation
}{
	"KeyIdType":            {pattern: `^\p{ASCII}+$`},
	"SigningAlgorithmSpec": {alsoValid: []string{"SYMMETRIC_DEFAULT"}},
	"DataKeySpec":          {shownEnum: keySpecs}, // AWS's error lists the KMS key specs, although none is valid here
}

// keySpecs lists the KMS key specs in the order of AWS's validation errors.
var keySpecs = []string{
	"RSA_2048", "RSA_3072", "RSA_4096", "ECC_NIST_P256", "ECC_NIST_P384", "ECC_NIST_P521",
	"ECC_SECG_P256K1", "ECC_NIST_EDWARDS25519",
	"SYMMETRIC_DEFAULT", "HMAC_224", "HMAC_256", "HMAC_384", "HMAC_512", "SM2", "ML_DSA_44", "ML_DSA_65",
	"ML_DSA_87",
}

// inMessageOrder sorts enum values into the order observed in AWS's validation errors, which
// follows no known rule. Values never observed come last.
func inMessageOrder(enum []string) []string {
	seen := slices.Concat([]string{
		"ENCRYPT_DECRYPT", "SIGN_VERIFY", "GENERATE_VERIFY_MAC",
		"HMAC_SHA_384", "HMAC_SHA_256", "HMAC_SHA_224", "HMAC_SHA_512",
		"RSASSA_PSS_SHA_256", "RSASSA_PSS_SHA_384", "RSASSA_PSS_SHA_512", "RSASSA_PKCS1_V1_5_SHA_256",
		"RSASSA_PKCS1_V1_5_SHA_384", "RSASSA_PKCS1_V1_5_SHA_512",
		"ECDSA_SHA_256", "ECDSA_SHA_384", "ECDSA_SHA_512", "ED25519_SHA_512", "ED25519_PH_SHA_512",
		"SM2DSA", "ML_DSA_SHAKE_256",
		"RSAES_OAEP_SHA_1", "RSAES_OAEP_SHA_256", "SM2PKE", // must precede SYMMETRIC_DEFAULT in keySpecs
	}, keySpecs)
	place := func(value string) int {
		if i := slices.Index(seen, value); i >= 0 {
			return i
		}
		return len(seen)
	}
	return slices.SortedStableFunc(slices.Values(enum), func(a, b string) int {
		return cmp.Compare(place(a), place(b))
	})
}

func writeStrings(out *bytes.Buffer, field string, values []string) {
	if len(values) > 0 {
		fmt.Fprintf(out, "%s: %#v, ", field, values)
	}
}

// goPattern converts a Java regular expression from the service model to Go syntax. It anchors the
// pattern, rewrites \uXXXX and \p{ASCII}, and adds the vertical tab to \s.
func goPattern(pattern string) string {
	pattern = regexp.MustCompile(`\\u([0-9A-Fa-f]{4})`).ReplaceAllString(pattern, `\x{$1}`)
	pattern = strings.ReplaceAll(pattern, `\s`, `\s\x0b`)
	pattern = strings.ReplaceAll(pattern, `\p{ASCII}`, `[\x00-\x7f]`)
	return `\A(?:` + pattern + `)\z`
}
