package console

import (
	"net/http"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

// CSRFHeader is the CSRF header that every console API request must carry. Its value is "1", or the
// access code from [controlapi.IssueAccessCode]. A cross-origin page cannot send it, because the
// console grants no CORS preflight.
const CSRFHeader = "Meridian-Console"

// contentSecurityPolicy restricts the page to same-origin resources and enforces Trusted Types
// against XSS.
const contentSecurityPolicy = "default-src 'none'; " +
	"script-src 'self'; style-src 'self'; font-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'"

// withSecurityHeaders adds the CSP, cross-origin isolation and no-store headers to every response.
func withSecurityHeaders(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cache-Control", "no-store")
		next.ServeHTTP(w, r)
	})
}

// AllowsAnonymous reports whether the console may be used without an access code. The rule is that
// of the control API: no code is needed while the development access keys work.
func AllowsAnonymous(c *client.Client) bool { return !controlapi.AccessCodeRequired(c) }

// authorize rejects cross-origin requests and requests without [CSRFHeader]. Unless anonymous use is
// allowed, the header must hold the current access code.
func (c *console) authorize(next http.HandlerFunc) http.HandlerFunc {
	origin := http.NewCrossOriginProtection()
	return func(w http.ResponseWriter, r *http.Request) {
		asPost := r.WithContext(r.Context())
		asPost.Method = http.MethodPost // CrossOriginProtection skips GET, but reads need protection too
		token := r.Header.Get(CSRFHeader)
		if token == "" || origin.Check(asPost) != nil {
			const text = "Cross-origin requests are not allowed. API clients must send the header " +
				CSRFHeader + ": 1."
			writeError(w, http.StatusForbidden, text)
			return
		}
		cl, err := client.Open(string(c.dir), nil)
		if err != nil {
			writeError(w, http.StatusInternalServerError, err.Error())
			return
		}
		if !AllowsAnonymous(cl) && !controlapi.ValidAccessCode(c.dir, token) {
			const hint = "Run `meridian console` on the cluster's machine to print it."
			problem := "This console requires an access code. "
			if token != "1" {
				problem = "That access code is wrong or has expired. "
			}
			writeError(w, http.StatusUnauthorized, problem+hint)
			return
		}
		next(w, r)
	}
}
