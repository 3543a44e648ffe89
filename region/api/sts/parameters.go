package sts

import (
	"cmp"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/internal/truncate"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// version is the supported STS API version.
const version = "2011-06-15"

// Limits on request parameters.
const (
	maxParameters = 300
	maxListItems  = 60 // operations enforce lower limits
)

// parameters holds a request's form parameters and tracks which ones have been read.
type parameters struct {
	values map[string]string
	used   map[string]bool
}

// isForm reports whether r has a URL-encoded form body.
func isForm(r *http.Request) bool {
	t, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	return err == nil && t == "application/x-www-form-urlencoded"
}

// readParameters parses parameters from the query string and body, skipping SigV4's X-Amz-* ones.
func readParameters(r *http.Request, body []byte) (*parameters, *kmsapi.Error) {
	p := &parameters{values: map[string]string{}, used: map[string]bool{}}
	texts := []string{r.URL.RawQuery}
	if r.Method == http.MethodPost {
		texts = append(texts, string(body))
	}
	for _, text := range texts {
		if strings.Count(text, "&") > maxParameters {
			return nil, kmsapi.Errorf("MalformedInput", "The request has more than %d parameters.", maxParameters)
		}
		form, err := url.ParseQuery(text)
		if err != nil {
			return nil, kmsapi.Errorf("MalformedInput", "The request parameters are not valid URL-encoded form data.")
		}
		for name, values := range form {
			if strings.HasPrefix(name, "X-Amz-") {
				continue
			}
			if _, repeated := p.values[name]; repeated || len(values) > 1 {
				return nil, kmsapi.Errorf("MalformedInput",
					"The parameter %s is specified more than once.", excerpt(name))
			}
			p.values[name] = values[0]
		}
	}
	return p, nil
}

// text returns a parameter's value, or "" if it is absent, and marks the parameter as used.
func (p *parameters) text(name string) string {
	p.used[name] = true
	return p.values[name]
}

// list returns the items of a list encoded as Name.member.N or Name.member.N.Field.
func (p *parameters) list(name, field string) []string {
	var list []string
	for i := 1; i <= maxListItems; i++ {
		member := name + ".member." + strconv.Itoa(i)
		if field != "" {
			member += "." + field
		}
		if _, ok := p.values[member]; !ok {
			break
		}
		list = append(list, p.text(member))
	}
	if _, empty := p.values[name]; empty { // an empty list is encoded as "Name="
		p.used[name] = p.values[name] == ""
	}
	return list
}

// seconds returns the DurationSeconds parameter, or 0 if it is absent.
func (p *parameters) seconds() (int32, *kmsapi.Error) {
	text := p.text("DurationSeconds")
	if text == "" {
		return 0, nil
	}
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || n < 1 {
		return 0, kmsapi.Errorf(identity.ValidationError,
			"1 validation error detected: Value '%s' at 'durationSeconds' failed to satisfy constraint: "+
				"Member must be a number of seconds", excerpt(text))
	}
	return int32(n), nil
}

// minTokenSize returns the MinimumSessionTokenSize parameter, or 0 if it is absent.
func (p *parameters) minTokenSize() (int, *kmsapi.Error) {
	const limit = 4096
	text := cmp.Or(p.text("MinimumSessionTokenSize"), "0")
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 || n > limit {
		return 0, kmsapi.Errorf(identity.ValidationError,
			"1 validation error detected: Value '%s' at 'minimumSessionTokenSize' failed to satisfy constraint: "+
				"Member must have value between 0 and %d", excerpt(text), limit)
	}
	return n, nil
}

// sessionOptions holds the parameters of every operation that issues credentials. Zero means absent.
type sessionOptions struct {
	seconds      int32
	minTokenSize int
}

func (p *parameters) sessionOptions() (sessionOptions, *kmsapi.Error) {
	seconds, secondsErr := p.seconds()
	size, sizeErr := p.minTokenSize()
	return sessionOptions{seconds: seconds, minTokenSize: size}, cmp.Or(secondsErr, sizeErr)
}

// rejectMFA returns an error if the request has MFA parameters, since MFA is not supported.
func (p *parameters) rejectMFA() *kmsapi.Error {
	if p.text("SerialNumber")+p.text("TokenCode") != "" {
		return kmsapi.Errorf(identity.AccessDenied,
			"MultiFactorAuthentication failed, unable to validate MFA code: MFA devices are not supported.")
	}
	return nil
}

// rejectUnused returns an error for unknown parameters. Ignoring a misspelled session policy would
// grant more access than the caller intended.
func (p *parameters) rejectUnused() *kmsapi.Error {
	var unused []string
	for name := range p.values {
		if !p.used[name] {
			unused = append(unused, name)
		}
	}
	if unused == nil {
		return nil
	}
	return kmsapi.Errorf("MalformedInput", "Unexpected parameter: %s", excerpt(slices.Min(unused)))
}

// tags returns the session tags.
func (p *parameters) tags() ([]identity.Tag, *kmsapi.Error) {
	keys, values := p.list("Tags", "Key"), p.list("Tags", "Value")
	if len(keys) != len(values) {
		return nil, kmsapi.Errorf(identity.ValidationError, "Each tag must have both a Key and a Value.")
	}
	var tags []identity.Tag
	for i := range keys {
		tags = append(tags, identity.Tag{Key: keys[i], Value: values[i]})
	}
	return tags, nil
}

// excerpt limits the request data that errors and logs repeat.
func excerpt(s string) string { return truncate.Bytes(s, 128, "") }
