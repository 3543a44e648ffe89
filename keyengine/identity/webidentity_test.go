package identity

import (
	"encoding/base64"
	"strings"
	"testing"
)

const federatedFile = `
accounts:
  - id: "111122223333"
    roles:
      - name: pod
        trustPolicy:
          Statement:
            - Effect: Allow
              Principal: {Federated: "arn:aws:iam::111122223333:oidc-provider/oidc.eks.test/id/AB12"}
              Action: sts:AssumeRoleWithWebIdentity
              Condition: {StringEquals: {"oidc.eks.test/id/AB12:sub": "system:serviceaccount:shop:orders", "oidc.eks.test/id/AB12:aud": sts.amazonaws.com}}
      - name: deploy
        trustPolicy:
          Statement:
            - Effect: Allow
              Principal: {Federated: "arn:aws:iam::111122223333:oidc-provider/token.actions.githubusercontent.com"}
              Action: sts:AssumeRoleWithWebIdentity
              Condition: {StringLike: {"token.actions.githubusercontent.com:sub": "repo:shop/*"}}
      - name: slash
        trustPolicy:
          Statement:
            - Effect: Allow
              Principal: {Federated: "arn:aws:iam::111122223333:oidc-provider/oidc.eks.test/id/AB12/"}
              Action: sts:AssumeRoleWithWebIdentity
              Condition: {StringEquals: {"oidc.eks.test/id/AB12/:aud": sts.amazonaws.com}}
      - name: listed
        trustPolicy:
          Statement:
            - Effect: Allow
              Principal: {Federated: "arn:aws:iam::111122223333:oidc-provider/oidc.eks.test/id/AB12"}
              Action: sts:AssumeRoleWithWebIdentity
              Condition: {Bool: {"sts:RoleAuthorizedByIdp": "true"}}
      - name: staff
        trustPolicy: {Statement: [{Effect: Allow, Principal: {AWS: "111122223333"}, Action: "sts:*"}]}
`

func jwt(claims string) string {
	return "e30." + base64.RawURLEncoding.EncodeToString([]byte("{"+claims+"}")) + ".c2ln"
}

func TestAssumeRoleWithWebIdentity(t *testing.T) {
	d, err := Parse([]byte(federatedFile))
	if err != nil {
		t.Fatal(err)
	}
	const (
		roles    = `,"` + rolesClaim + `":["arn:aws:iam::111122223333:role/listed"]`
		duration = `,"` + sessionDurationClaim + `":`
		now      = 1000_000
		pod      = `"iss":"https://oidc.eks.test/id/AB12","sub":"system:serviceaccount:shop:orders","aud":["sts.amazonaws.com"],"exp":1001`
		github   = `"iss":"https://token.actions.githubusercontent.com","sub":"repo:shop/api:ref:refs/heads/main","aud":"sts.amazonaws.com","exp":1001`
	)
	for _, tt := range []struct {
		name, role, token string
		seconds           int32
		want              string
	}{
		{"IRSA", "pod", jwt(pod), 0, ""},
		{"GitHub", "deploy", jwt(github), 0, ""},
		{"slash in the issuer and the policy", "slash", jwt(strings.Replace(pod, "AB12", "AB12/", 1)), 0, ""},
		{"slash in the issuer only", "pod", jwt(strings.Replace(pod, "AB12", "AB12/", 1)), 0, ""},
		{"slash in the policy only", "slash", jwt(pod), 0, ""},
		{"other service account", "pod", jwt(strings.Replace(pod, "orders", "cart", 1)), 0, AccessDenied},
		{"other audience", "pod", jwt(strings.Replace(pod, "sts.amazonaws.com", "vault", 1)), 0, AccessDenied},
		{"azp replaces aud", "pod", jwt(pod + `,"azp":"vault"`), 0, AccessDenied},
		{"other repository", "deploy", jwt(strings.Replace(github, "shop", "mall", 1)), 0, AccessDenied},
		{"other provider", "deploy", jwt(pod), 0, AccessDenied},
		{"role trusts only the account", "staff", jwt(pod), 0, AccessDenied},
		{"missing role", "gone", jwt(pod), 0, AccessDenied},
		{"session too long", "pod", jwt(pod), 7200, ValidationError},
		{"expired", "pod", jwt(strings.Replace(pod, "1001", "1000", 1)), 0, "ExpiredTokenException"},
		{"not valid yet", "pod", jwt(pod + `,"nbf":1000.5`), 0, invalidIdentityToken},
		{"listed role", "listed", jwt(pod + roles), 0, ""},
		{"unlisted role", "pod", jwt(pod + roles), 0, invalidIdentityToken},
		{"empty list of roles", "pod", jwt(pod + `,"` + rolesClaim + `":[]`), 0, invalidIdentityToken},
		{"role that must be listed", "listed", jwt(pod), 0, AccessDenied},
		{"shortest duration", "pod", jwt(pod + duration + `900`), 0, ""},
		{"longest duration, as a string", "pod", jwt(pod + duration + `"43200"`), 0, ""},
		{"duration too short", "pod", jwt(pod + duration + `899`), 0, invalidIdentityToken},
		{"duration too long", "pod", jwt(pod + duration + `43201`), 0, invalidIdentityToken},
		{"duration with a fraction", "pod", jwt(pod + duration + `900.5`), 0, invalidIdentityToken},
		{"no claims", "pod", jwt(""), 0, invalidIdentityToken},
		{"not a JWT", "pod", "a.b.c", 0, invalidIdentityToken},
	} {
		token, apiErr := ParseWebToken(tt.token, now)
		if apiErr == nil {
			_, apiErr = d.AssumeRoleWithWebIdentity(RequestContext{Partition: "aws", Now: now}, token,
				AssumeRole{RoleARN: "arn:aws:iam::111122223333:role/" + tt.role, SessionName: "s1", Seconds: tt.seconds})
		}
		if (apiErr == nil) != (tt.want == "") || apiErr != nil && apiErr.Code != tt.want {
			t.Errorf("%s: got %v, want %q", tt.name, apiErr, tt.want)
		}
	}
}

func FuzzParseWebToken(f *testing.F) {
	f.Add(`"iss":"https://a","sub":"b","aud":["c",1],"azp":[],"exp":2`)
	f.Fuzz(func(t *testing.T, claims string) {
		if token, apiErr := ParseWebToken(jwt(claims), 1000); apiErr == nil && (token.Subject == "" || token.Audience == "") {
			t.Errorf("accepted a token without a subject or audience: %+v", token)
		}
	})
}
