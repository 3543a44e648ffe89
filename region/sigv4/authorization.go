package sigv4

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Bounds of an Authorization header.
const (
	maxAuthorization = 8 << 10
	maxSignedHeaders = 100
)

// authorization is what a signed request carries, in its headers or in its query.
type authorization struct {
	accessKeyID, date, region, service, terminator string

	signedHeaders string // lower case, ascending, with ; between them
	signature     string // lower-case hexadecimal
	token         string // session token; empty: none
	at            time.Time
	stamp         string // at as it is signed

	presigned bool
	validFor  time.Duration // of a presigned request that says so; 0: as long as any other
	payload   string        // hash of the body that the request announces; empty: none
}

// read parses what a signed request must carry. It may be in one place alone: of two that differ, one
// reader would believe the one and another the other.
func (a *authorization) read(r *http.Request) *kmsapi.Fault {
	header, once := single(r, "Authorization")
	query, fault := readQuery(r.URL.RawQuery)
	switch {
	case fault != nil:
		return fault
	case !once || len(header) > maxAuthorization:
		return incomplete("Authorization header must be sent once and be no longer than %d bytes.", maxAuthorization)
	case header != "" && query != nil:
		return incomplete("The request is signed in its query and in an Authorization header; only one of them is allowed.")
	case query != nil:
		return a.readPresigned(r, query)
	case header == "":
		return kmsapi.Errorf(kmsapi.MissingAuthenticationTokenException, "Missing Authentication Token")
	}
	return a.readHeader(r, header)
}

// readHeader parses an Authorization header and the headers that belong to it.
func (a *authorization) readHeader(r *http.Request, header string) *kmsapi.Fault {
	scheme, rest, _ := strings.Cut(header, " ")
	if scheme != algorithm {
		return incomplete("Unsupported AWS 'algorithm': '%s'.", shorten(scheme))
	}
	parameters, fault := readParameters(rest)
	if fault != nil {
		return fault
	}
	var missing []string
	for i, name := range parameterNames {
		if parameters[i] == "" {
			missing = append(missing, "Authorization header requires '"+name+"' parameter.")
		}
	}
	dateHeader := "X-Amz-Date"
	date, once := single(r, dateHeader)
	if date == "" && once {
		dateHeader = "Date"
		date, once = single(r, dateHeader)
	}
	if date == "" || !once {
		missing = append(missing, "Authorization header requires existence of either a 'X-Amz-Date' or a 'Date' header.")
	}
	if len(missing) > 0 {
		return incomplete("%s", strings.Join(missing, " "))
	}
	a.signature = parameters[1]
	if a.payload, once = single(r, "X-Amz-Content-Sha256"); !once {
		return mismatchedPayload()
	}
	if a.token, once = single(r, "X-Amz-Security-Token"); !once {
		return unrecognized()
	}
	if fault := a.readCredential(parameters[0]); fault != nil {
		return fault
	}
	if fault := a.readSignedHeaders(parameters[2], r, dateHeader); fault != nil {
		return fault
	}
	return a.readDate(date)
}

// parameterNames are those of the header's name=value pairs that count.
var parameterNames = [...]string{"Credential", "Signature", "SignedHeaders"}

// readParameters returns the values of parameterNames.
func readParameters(list string) (values [len(parameterNames)]string, _ *kmsapi.Fault) {
	var seen [len(parameterNames)]bool
	var others map[string]bool // made only for a request that has any
	for pair := range strings.SplitSeq(list, ",") {
		pair = strings.Trim(pair, " \t")
		name, value, ok := strings.Cut(pair, "=")
		if !ok {
			return values, incomplete("'%s' not a valid key=value pair (missing equal-sign) in Authorization header.", shorten(pair))
		}
		i := slices.Index(parameterNames[:], name)
		if i >= 0 && seen[i] || others[name] {
			return values, incomplete("Authorization header repeats the '%s' parameter.", shorten(name))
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

func (a *authorization) readCredential(credential string) *kmsapi.Fault {
	parts, ok := splitScope(credential)
	if !ok {
		return incomplete("Credential must have exactly 5 slash-delimited elements, e.g. keyid/date/region/service/term, got '%s'.", shorten(credential))
	}
	a.accessKeyID, a.date, a.region, a.service, a.terminator = parts[0], parts[1], parts[2], parts[3], parts[4]
	return nil
}

// readSignedHeaders also makes sure that what decides a request's meaning is signed at all:
// the host, the date, and x-amz-*, where the operation's name is.
func (a *authorization) readSignedHeaders(list string, r *http.Request, dateHeader string) *kmsapi.Fault {
	if strings.Count(list, ";") >= maxSignedHeaders {
		return incomplete("SignedHeaders lists more than %d headers.", maxSignedHeaders)
	}
	names := slices.AppendSeq(make([]string, 0, 16), strings.SplitSeq(list, ";"))
	for i, name := range names {
		if name == "" || name != strings.ToLower(name) || i > 0 && names[i-1] >= name {
			return incomplete("SignedHeaders must be in lower case, sorted and without repetition.")
		}
	}
	a.signedHeaders = list
	signed := func(name string) bool {
		return slices.ContainsFunc(names, func(lower string) bool { return isHeader(name, lower) })
	}
	if !signed("host") {
		return kmsapi.Errorf(kmsapi.InvalidSignatureException, "'Host' or ':authority' must be a 'SignedHeader' in the AWS Authorization.")
	}
	for name := range r.Header {
		const amazon = "x-amz-"
		if (len(name) >= len(amazon) && isHeader(name[:len(amazon)], amazon) || name == dateHeader) && !signed(name) {
			return kmsapi.Errorf(kmsapi.InvalidSignatureException, "'%s' must be a 'SignedHeader' in the AWS Authorization.", shorten(name))
		}
	}
	return nil
}

func (a *authorization) readDate(date string) *kmsapi.Fault {
	var err error
	if d := date; len(d) == len(basicTime) { // Parse reads RFC 3339 several times faster than any other form
		if a.at, err = time.Parse(time.RFC3339, d[:4]+"-"+d[4:6]+"-"+d[6:11]+":"+d[11:13]+":"+d[13:]); err == nil {
			a.stamp = date
			return nil
		}
	}
	if a.at, err = time.Parse(basicTime, date); err != nil {
		if a.at, err = http.ParseTime(date); err != nil {
			return incomplete("Date must be in ISO-8601 'basic format'. Got '%s'.", shorten(date))
		}
		a.at = a.at.UTC()
	}
	a.stamp = a.at.Format(basicTime)
	return nil
}

// isHeader reports whether a header's name is, in lower case, that one. Unlike strings.EqualFold it does not take ſ for s.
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

// ScopeRegion returns the Region that r says it was signed for, without verifying anything; empty if
// it does not say. It is for finding the Region that shall verify r.
func ScopeRegion(r *http.Request) string { return scope(r, 2) }

// ScopeService returns the service that r says it was signed for, in the same way.
func ScopeService(r *http.Request) string { return scope(r, 3) }

// ScopeAccessKey returns the id of the access key that r says it was signed with, in the same way.
func ScopeAccessKey(r *http.Request) string { return scope(r, 0) }

// scope takes a part out of the credential scope.
func scope(r *http.Request, part int) string {
	credential := r.Header.Get("Authorization")
	if len(credential) > maxAuthorization {
		return ""
	}
	if _, after, ok := strings.Cut(credential, "Credential="); ok {
		credential, _, _ = strings.Cut(after, ",")
	} else {
		credential = r.URL.Query().Get("X-Amz-Credential")
	}
	parts, _ := splitScope(strings.TrimSpace(credential))
	return parts[part]
}

// splitScope returns the parts of a credential: access key id, date, Region, service and how it ends.
func splitScope(credential string) (parts [5]string, ok bool) {
	if strings.Count(credential, "/") != len(parts)-1 {
		return parts, false
	}
	for i := range parts {
		parts[i], credential, _ = strings.Cut(credential, "/")
	}
	return parts, true
}

// single returns the value of a header that may be sent once at most.
func single(r *http.Request, name string) (value string, once bool) {
	switch values := r.Header[name]; len(values) {
	case 0:
		return "", true
	case 1:
		return values[0], true
	}
	return "", false
}

func incomplete(format string, args ...any) *kmsapi.Fault {
	return kmsapi.Errorf(kmsapi.IncompleteSignatureException, format, args...)
}

// shorten bounds what a message repeats of a request.
func shorten(s string) string {
	const most = 128
	if len(s) > most {
		return s[:most] + "..."
	}
	return s
}
