package sigv4

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/internal/truncate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Limits on the Authorization header: its size in bytes and its number of signed headers.
const (
	maxAuthorization = 8 << 10
	maxSignedHeaders = 100
)

// authorization holds the SigV4 parameters parsed from a request's headers or query string.
type authorization struct {
	accessKeyID, date, region, service, terminator string

	signedHeaders string // lower-case, sorted, separated by semicolons
	signature     string // lower-case hexadecimal
	token         string // session token, if any
	signedAt      time.Time
	stamp         string // signedAt as formatted in the string to sign

	presigned bool
	validFor  time.Duration // X-Amz-Expires of a presigned request; 0 means Skew
	payload   string        // X-Amz-Content-Sha256, if present
}

// read parses the SigV4 parameters of r. It rejects a request signed in both the header and the
// query string, because different components could then trust different credentials.
func (a *authorization) read(r *http.Request) *kmsapi.Error {
	header, once := single(r, "Authorization")
	query, apiErr := readQuery(r.URL.RawQuery)
	switch {
	case apiErr != nil:
		return apiErr
	case !once || len(header) > maxAuthorization:
		return incomplete("Authorization header must be sent once and be no longer than %d bytes.", maxAuthorization)
	case header != "" && query != nil:
		return incomplete(
			"The request is signed in its query and in an Authorization header; only one of them is allowed.",
		)
	case query != nil:
		return a.readPresigned(r, query)
	case header == "":
		return kmsapi.Errorf(kmsapi.MissingAuthenticationTokenException, "Missing Authentication Token")
	}
	return a.readHeader(r, header)
}

// readHeader parses an Authorization header and the related date, token and payload hash headers. None
// of those three may be repeated.
func (a *authorization) readHeader(r *http.Request, header string) *kmsapi.Error {
	scheme, rest, _ := strings.Cut(header, " ")
	if scheme != algorithm {
		return incomplete("Unsupported AWS 'algorithm': '%s'.", excerpt(scheme))
	}
	parameters, apiErr := readParameters(rest)
	if apiErr != nil {
		return apiErr
	}

	var missing []string
	for i, name := range parameterNames {
		if parameters[i] == "" {
			missing = append(missing, "Authorization header requires '"+name+"' parameter.")
		}
	}
	dateHeader := "X-Amz-Date"
	date, atMostOnce := single(r, dateHeader)
	if date == "" && atMostOnce {
		dateHeader = "Date"
		date, atMostOnce = single(r, dateHeader)
	}
	if date == "" || !atMostOnce {
		missing = append(missing,
			"Authorization header requires existence of either a 'X-Amz-Date' or a 'Date' header.")
	}
	if len(missing) > 0 {
		return incomplete("%s", strings.Join(missing, " "))
	}

	credential, signature, signedHeaders := parameters[0], parameters[1], parameters[2] // as in parameterNames
	a.signature = signature
	a.payload, atMostOnce = single(r, "X-Amz-Content-Sha256")
	if !atMostOnce {
		return mismatchedPayload()
	}
	a.token, atMostOnce = single(r, "X-Amz-Security-Token")
	if !atMostOnce {
		return unrecognized()
	}

	if apiErr := a.readCredential(credential); apiErr != nil {
		return apiErr
	}
	if apiErr := a.readSignedHeaders(signedHeaders, r, dateHeader); apiErr != nil {
		return apiErr
	}
	return a.readDate(date)
}

// parameterNames lists the required parameters of the Authorization header.
var parameterNames = [...]string{"Credential", "Signature", "SignedHeaders"}

// readParameters parses a comma-separated name=value list and returns the values of parameterNames.
func readParameters(list string) (values [len(parameterNames)]string, _ *kmsapi.Error) {
	var seen [len(parameterNames)]bool
	var others map[string]bool // unrecognized names; allocated on demand
	for pair := range strings.SplitSeq(list, ",") {
		pair = strings.Trim(pair, " \t")
		name, value, ok := strings.Cut(pair, "=")
		if !ok {
			return values, incomplete("'%s' not a valid key=value pair (missing equal-sign) in Authorization header.",
				excerpt(pair))
		}
		i := slices.Index(parameterNames[:], name)
		if (i >= 0 && seen[i]) || others[name] {
			return values, incomplete("Authorization header repeats the '%s' parameter.", excerpt(name))
		}
		if i >= 0 {
			seen[i], values[i] = true, value
			continue
		}
		if others == nil {
			others = map[string]bool{}
		}
		others[name] = true
	}
	return values, nil
}

func (a *authorization) readCredential(credential string) *kmsapi.Error {
	parts, ok := splitScope(credential)
	if !ok {
		return incomplete(
			"Credential must have exactly 5 slash-delimited elements, e.g. keyid/date/region/service/term, got '%s'.",
			excerpt(credential),
		)
	}
	a.accessKeyID = parts[0]
	a.date = parts[1]
	a.region = parts[2]
	a.service = parts[3]
	a.terminator = parts[4]
	return nil
}

// readSignedHeaders parses SignedHeaders. It requires the signature to cover the host, the date and
// all x-amz-* headers, which include the operation name. Two are exempt, because what is signed fixes their
// values: X-Amz-Content-Sha256 must be the hash of the body, and X-Amz-Security-Token must belong to the access
// key. Some clients add the token after signing.
func (a *authorization) readSignedHeaders(list string, r *http.Request, dateHeader string) *kmsapi.Error {
	if strings.Count(list, ";") >= maxSignedHeaders {
		return incomplete("SignedHeaders lists more than %d headers.", maxSignedHeaders)
	}
	names := slices.AppendSeq(make([]string, 0, 16), strings.SplitSeq(list, ";"))
	for i, name := range names {
		if name == "" || name != strings.ToLower(name) || (i > 0 && names[i-1] >= name) {
			return incomplete("SignedHeaders must be in lower case, sorted and without repetition.")
		}
	}
	a.signedHeaders = list
	signed := func(name string) bool {
		return slices.ContainsFunc(names, func(lower string) bool { return isHeader(name, lower) })
	}
	if !signed("host") {
		return kmsapi.Errorf(kmsapi.InvalidSignatureException,
			"'Host' or ':authority' must be a 'SignedHeader' in the AWS Authorization.")
	}
	for name := range r.Header {
		const amazon = "x-amz-"
		isAmazon := len(name) >= len(amazon) && isHeader(name[:len(amazon)], amazon)
		isExempt := name == "X-Amz-Content-Sha256" || name == "X-Amz-Security-Token"
		mustBeSigned := (isAmazon || name == dateHeader) && !isExempt
		if mustBeSigned && !signed(name) {
			return kmsapi.Errorf(kmsapi.InvalidSignatureException,
				"'%s' must be a 'SignedHeader' in the AWS Authorization.", excerpt(name))
		}
	}
	return nil
}

func (a *authorization) readDate(date string) *kmsapi.Error {
	var err error
	if d := date; len(d) == len(basicTime) { // time.Parse is several times faster for RFC 3339
		a.signedAt, err = time.Parse(time.RFC3339, d[:4]+"-"+d[4:6]+"-"+d[6:11]+":"+d[11:13]+":"+d[13:])
		if err == nil {
			a.stamp = date
			return nil
		}
	}
	if a.signedAt, err = time.Parse(basicTime, date); err != nil {
		if a.signedAt, err = http.ParseTime(date); err != nil {
			return incomplete("Date must be in ISO-8601 'basic format'. Got '%s'.", excerpt(date))
		}
		a.signedAt = a.signedAt.UTC()
	}
	a.stamp = a.signedAt.Format(basicTime)
	return nil
}

// isHeader reports whether name equals lower, ignoring ASCII case. Unlike strings.EqualFold, it
// does not apply Unicode folding, such as ſ to s.
func isHeader(name, lower string) bool {
	if len(name) != len(lower) {
		return false
	}
	for i := range len(name) {
		c := name[i]
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		if c != lower[i] {
			return false
		}
	}
	return true
}

// A Scope is the credential scope that a request names. It is unverified, and suitable only for routing.
type Scope struct{ AccessKey, Region, Service string }

// ScopeRegion returns the unverified Region in r's credential scope, or "".
func ScopeRegion(r *http.Request) string { return ScopeOf(r).Region }

// ScopeService returns the unverified service name in r's credential scope, or "".
func ScopeService(r *http.Request) string { return ScopeOf(r).Service }

// ScopeAccessKey returns the unverified access key ID in r's credential, or "".
func ScopeAccessKey(r *http.Request) string { return ScopeOf(r).AccessKey }

// ScopeOf returns r's credential scope, which is empty if it is missing or malformed.
func ScopeOf(r *http.Request) Scope {
	credential := r.Header.Get("Authorization")
	if len(credential) > maxAuthorization {
		return Scope{}
	}
	if _, after, ok := strings.Cut(credential, "Credential="); ok {
		credential, _, _ = strings.Cut(after, ",")
	} else {
		credential = r.URL.Query().Get("X-Amz-Credential")
	}
	parts, _ := splitScope(strings.TrimSpace(credential))
	return Scope{AccessKey: parts[0], Region: parts[2], Service: parts[3]}
}

// splitScope splits a credential into access key ID, date, Region, service and terminator.
func splitScope(credential string) (parts [5]string, ok bool) {
	if strings.Count(credential, "/") != len(parts)-1 {
		return parts, false
	}
	for i := range parts {
		parts[i], credential, _ = strings.Cut(credential, "/")
	}
	return parts, true
}

// single returns a header's value, or "" if it is absent. once is false if the header is repeated.
func single(r *http.Request, name string) (value string, once bool) {
	switch values := r.Header[name]; len(values) {
	case 0:
		return "", true
	case 1:
		return values[0], true
	}
	return "", false
}

func incomplete(format string, args ...any) *kmsapi.Error {
	return kmsapi.Errorf(kmsapi.IncompleteSignatureException, format, args...)
}

// excerpt limits the request data that an error message repeats.
func excerpt(s string) string { return truncate.Bytes(s, 128, "...") }
