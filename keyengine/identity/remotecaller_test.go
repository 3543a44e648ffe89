package identity

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// TestRemoteCallerRoundTrip checks that each kind of caller has the same identity, tags and
// policies after being sent to another Region.
func TestRemoteCallerRoundTrip(t *testing.T) {
	d := example(t)
	alice := d.AccessKeys("aws")["AKIAALICE00000000001"].Caller
	assume := func(in AssumeRole) *Caller {
		s, apiErr := d.AssumeRole(RequestContext{Partition: "aws"}, alice, in)
		if apiErr != nil {
			t.Fatal(apiErr)
		}
		s.IssuedAt, s.AccessKeyID = 1_700_000_000, "ASIATRAVELLER0000001"
		return caller(t, d, s)
	}
	temporary := *alice
	temporary.Temporary, temporary.Attrs.TokenIssued, temporary.Attrs.MFA = true, 1_700_000_000_000, new(false)
	for name, c := range map[string]*Caller{
		"a user": alice, "a user with a session token": &temporary, "a root": d.RootCaller("aws", "111122223333"),
		"a service":                          d.AccessKeys("aws")["AKIALOGS000000000001"].Caller,
		"root user without an identity file": (*Directory)(nil).RootCaller("aws", "111122223333"),
		"a role":                             assume(AssumeRole{RoleARN: auditor, SessionName: "s1"}),
		"a role with all that a session has": assume(AssumeRole{
			RoleARN: strings.Replace(auditor, "auditor", "tagger", 1), SessionName: "s1", PolicyARNs: []string{"arn:aws:iam::111122223333:policy/use-keys"},
			Policy:   `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"kms:CreateKey","Resource":"*"}]}`,
			Tags:     []Tag{{"team", "night"}, {"empty", ""}},
			SourceID: "alice",
		}),
	} {
		peer := d
		if name == "root user without an identity file" {
			peer = nil
		}
		b, err := c.RemoteCaller().Encode()
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		read, err := DecodeRemoteCaller(b)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		got, err := peer.ResolveCaller("aws", read)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if diff := cmp.Diff(c.Attrs, got.Attrs); diff != "" {
			t.Errorf("%s: principal after the round trip (-want +got):\n%s", name, diff)
		}
		if got.AccessKeyID != c.AccessKeyID {
			t.Errorf("%s: AccessKeyID = %q, want %q", name, got.AccessKeyID, c.AccessKeyID)
		}
		if got.SourceIdentity != c.SourceIdentity {
			t.Errorf("%s: SourceIdentity = %q, want %q", name, got.SourceIdentity, c.SourceIdentity)
		}
		if got.SessionName != c.SessionName {
			t.Errorf("%s: SessionName = %q, want %q", name, got.SessionName, c.SessionName)
		}
		audited := read.AuditCaller().Attrs
		if audited.Kind != c.Attrs.Kind {
			t.Errorf("%s: audited Kind = %v, want %v", name, audited.Kind, c.Attrs.Kind)
		}
		if audited.UserName != c.Attrs.UserName {
			t.Errorf("%s: audited UserName = %q, want %q", name, audited.UserName, c.Attrs.UserName)
		}
		if audited.Role != c.Attrs.Role {
			t.Errorf("%s: audited Role = %q, want %q", name, audited.Role, c.Attrs.Role)
		}
		if audited.Account != c.Attrs.Account {
			t.Errorf("%s: audited Account = %q, want %q", name, audited.Account, c.Attrs.Account)
		}
		if !reflect.DeepEqual(got.Policies, c.Policies) {
			t.Errorf("%s: policies differ in the peer Region", name)
		}
	}
}

// TestRemoteCallerValidation checks that unknown or re-created principals, malformed encodings and
// newer format versions are rejected.
func TestRemoteCallerValidation(t *testing.T) {
	d := example(t)
	session := "arn:aws:sts::111122223333:assumed-role/auditor/s1"
	known, ok := d.Principal("aws", session)
	if !ok {
		t.Fatal("the example has no auditor")
	}
	for name, remoteCaller := range map[string]RemoteCaller{
		"re-created role":          {ARN: session, UserID: "AROAGONE000000000000:s1"},
		"deleted user":             {ARN: "arn:aws:iam::111122223333:user/nobody", UserID: "AIDA"},
		"another partition":        {ARN: strings.Replace(session, "arn:aws:", "arn:aws-cn:", 1), UserID: known.Attrs.UserID},
		"no ARN, and no service's": {ARN: "x"},
		"a role and no session":    {ARN: auditor, UserID: known.Attrs.UserID},
	} {
		if c, err := d.ResolveCaller("aws", &remoteCaller); !errors.Is(err, errUnknownCaller) {
			t.Errorf("%s: RemoteCaller = %+v, %v; want ErrUnknownCaller", name, c, err)
		}
	}
	broken := RemoteCaller{ARN: session, Account: "111122223333", UserID: known.Attrs.UserID, Policy: "{"}
	if _, err := d.ResolveCaller("aws", &broken); !errors.Is(err, errRemoteCaller) {
		t.Errorf("an invalid session policy: %v", err)
	}
	removed := RemoteCaller{ARN: session, Account: "111122223333", UserID: known.Attrs.UserID, PolicyNames: []string{"arn:aws:iam::111122223333:policy/gone"}}
	c, err := d.ResolveCaller("aws", &removed)
	if err != nil {
		t.Fatal(err)
	}
	q := policy.Request{Principal: &c.Attrs, Action: "kms:ListKeys", Resource: policy.Resource{ARN: "*", Account: "111122223333"}}
	if policy.Evaluate(&q, &c.Policies).Allowed {
		t.Error("a session policy missing in the peer Region no longer restricts the session")
	}
	b, err := known.RemoteCaller().Encode()
	if err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct {
		bytes []byte
		want  error
	}{
		"a later version": {append([]byte{remoteCallerVersion + 1}, b[1:]...), format.ErrNewer},
		"nothing":         {nil, errRemoteCaller},
		"half":            {b[:len(b)/2], errRemoteCaller},
		"too long":        {append(b, make([]byte, maxRemoteCallerBytes)...), errRemoteCaller},
	} {
		if _, err := DecodeRemoteCaller(tt.bytes); !errors.Is(err, tt.want) {
			t.Errorf("%s: %v, want %v", name, err, tt.want)
		}
	}
}

// TestLargestRemoteCallerEncodes checks that any session that fits in a session token also fits in
// a cross-Region request.
func TestLargestRemoteCallerEncodes(t *testing.T) {
	s := Session{Account: "111122223333", Role: "auditor", Name: "s1", Policy: strings.Repeat("p", 2048), SourceID: strings.Repeat("s", 256)}
	for len(s.Encode()) < MaxSessionBytes-400 {
		s.Tags = append(s.Tags, strings.Repeat("k", 128), strings.Repeat("v", 256))
	}
	tr := RemoteCaller{
		ARN: strings.Repeat("a", 700), UserID: strings.Repeat("u", 200), Tags: s.Tags, Policy: s.Policy, SourceID: s.SourceID,
		RequestID: strings.Repeat("r", 4096), SourceIP: strings.Repeat("1", 65),
		UserAgent: strings.Repeat("x", 2048), // the limit of the User-Agent header
	}
	b, err := tr.Encode()
	if err != nil {
		t.Fatal(err)
	}
	back, err := DecodeRemoteCaller(b)
	if err != nil {
		t.Fatalf("DecodeRemoteCaller: %v", err)
	}
	if len(back.RequestID) != maxRequestIDBytes {
		t.Errorf("length of RequestID = %v, want %v", len(back.RequestID), maxRequestIDBytes)
	}
	if back.UserAgent != tr.UserAgent {
		t.Errorf("UserAgent = %q, want %q", back.UserAgent, tr.UserAgent)
	}
	if back.SourceIP != tr.SourceIP {
		t.Errorf("SourceIP = %q, want %q", back.SourceIP, tr.SourceIP)
	}
	if back.Policy != s.Policy {
		t.Errorf("Policy = %q, want %q", back.Policy, s.Policy)
	}
	long := strings.Repeat("x", maxRemoteCallerBytes)
	for name, rc := range map[string]RemoteCaller{"policy": {Policy: long}, "user agent": {UserAgent: long}, "source IP": {SourceIP: long}} {
		if _, err := rc.Encode(); err == nil {
			t.Errorf("Encode accepted an oversized %s", name)
		}
	}
}

func FuzzDecodeRemoteCaller(f *testing.F) {
	b, err := RemoteCaller{ARN: auditor, UserID: "AROA:s1", Tags: []string{"a", "b"}, Policy: "{}", MFA: new(true)}.Encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Add([]byte{remoteCallerVersion, 0xa0})
	d := example(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		read, err := DecodeRemoteCaller(b)
		if err != nil {
			return
		}
		if c, err := d.ResolveCaller("aws", read); err == nil && (c.Attrs.ARN != read.ARN || c.Attrs.UserID != read.UserID) {
			t.Errorf("%s arrives as %s", read.ARN, c.Attrs.ARN)
		}
	})
}

// Older Regions and nodes must reject what they would misread, and accept everything else.
func TestVersionsOfEncodings(t *testing.T) {
	b, err := RemoteCaller{ARN: "a"}.Encode()
	if err != nil || b[0] != 2 {
		t.Fatalf("got %x, %v; want version 2", b, err)
	}
	b[0] = 1
	if _, err := DecodeRemoteCaller(b); err != nil {
		t.Errorf("version 1, as in stored key records: %v", err)
	}

	for want, sessions := range map[uint64][]Session{1: {{Issuer: "AKIA"}, {Name: "s"}}, 2: {{Issuer: "AKIA", Name: "bob"}}} {
		for _, s := range sessions {
			if decoded, err := DecodeSession(s.Encode()); err != nil || decoded.Version != want {
				t.Errorf("%+v: got %+v, %v; want version %d", s, decoded, err, want)
			}
		}
	}
}
