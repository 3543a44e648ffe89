package sigv4

import (
	"bytes"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// SignedPathHeader holds the escaped path that a client has signed, if the gateway has since replaced it with "/".
// It grants nothing, because the path does not decide what a request does.
const SignedPathHeader = "X-Meridian-Signed-Path"

// appendCanonical appends the SigV4 canonical request to b.
func appendCanonical(b []byte, r *http.Request, a *authorization, payload string) []byte {
	c := bytes.NewBuffer(b)
	for _, line := range [...]string{r.Method, canonicalPath(r), canonicalQuery(r.URL.RawQuery, a.presigned)} {
		c.WriteString(line)
		c.WriteByte('\n')
	}
	for name := range strings.SplitSeq(a.signedHeaders, ";") {
		c.WriteString(name)
		c.WriteByte(':')
		writeHeader(c, r, name)
		c.WriteByte('\n')
	}
	c.WriteByte('\n')
	c.WriteString(a.signedHeaders)
	c.WriteByte('\n')
	c.WriteString(payload)
	return c.Bytes()
}

// canonicalPath returns the path URI-encoded twice, as all AWS services except S3 require.
func canonicalPath(r *http.Request) string {
	path := r.URL.EscapedPath()
	if signed := r.Header[SignedPathHeader]; len(signed) > 0 {
		path = signed[0]
	}
	if path == "" || path == "/" {
		return "/"
	}
	var c bytes.Buffer
	encode(&c, path, true)
	return c.String()
}

// canonicalQuery returns the encoded parameters sorted by name and then value. For a presigned
// request it omits X-Amz-Signature.
func canonicalQuery(raw string, presigned bool) string {
	if raw == "" {
		return ""
	}
	type parameter struct{ name, value string }
	var parameters []parameter
	for part := range strings.SplitSeq(raw, "&") {
		if part == "" {
			continue
		}
		name, value, _ := strings.Cut(part, "=")
		p := parameter{recode(name), recode(value)}
		if presigned && p.name == signatureParameter {
			continue
		}
		parameters = append(parameters, p)
	}
	slices.SortFunc(parameters, func(a, b parameter) int {
		if a.name != b.name {
			return strings.Compare(a.name, b.name)
		}
		return strings.Compare(a.value, b.value)
	})
	var c bytes.Buffer
	for i, p := range parameters {
		if i > 0 {
			c.WriteByte('&')
		}
		c.WriteString(p.name + "=" + p.value)
	}
	return c.String()
}

// recode converts a query component to canonical encoding. It decodes + as a space, as net/url will
// when the handler parses the query.
func recode(s string) string {
	plain, err := url.QueryUnescape(s)
	if err != nil {
		plain = s
	}
	var c bytes.Buffer
	encode(&c, plain, false)
	return c.String()
}

// encode percent-encodes every byte of s except the unreserved characters of RFC 3986.
func encode(buffer *bytes.Buffer, s string, keepSlash bool) {
	const digits = "0123456789ABCDEF"
	for i := range len(s) {
		switch b := s[i]; {
		case 'a' <= b && b <= 'z', 'A' <= b && b <= 'Z', '0' <= b && b <= '9',
			b == '-', b == '_', b == '.', b == '~', b == '/' && keepSlash:
			buffer.WriteByte(b)
		default:
			buffer.WriteByte('%')
			buffer.WriteByte(digits[b>>4])
			buffer.WriteByte(digits[b&15])
		}
	}
}

// writeHeader writes a header's canonical value. It restores the headers that net/http moves from
// Request.Header into other fields.
func writeHeader(b *bytes.Buffer, r *http.Request, name string) {
	key := append(make([]byte, 0, 64), name...) // like http.CanonicalHeaderKey, without allocating
	for i, c := range key {
		if 'a' <= c && c <= 'z' && (i == 0 || key[i-1] == '-') {
			key[i] -= 'a' - 'A'
		}
	}
	values := r.Header[string(key)]
	switch {
	case name == "host":
		values = []string{r.Host}
	case name == "content-length" && len(values) == 0 && r.ContentLength >= 0:
		values = []string{strconv.FormatInt(r.ContentLength, 10)}
	case name == "transfer-encoding" && len(values) == 0:
		values = r.TransferEncoding
	}
	for i, value := range values {
		if i > 0 {
			b.WriteByte(',')
		}
		writeTrimmed(b, value)
	}
}

// writeTrimmed writes value with surrounding white space removed and runs of spaces collapsed.
func writeTrimmed(b *bytes.Buffer, value string) {
	value = strings.Trim(value, " \t")
	for i := strings.Index(value, "  "); i >= 0; i = strings.Index(value, "  ") {
		b.WriteString(value[:i])
		value = value[i+1:]
	}
	b.WriteString(value)
}
