package stack

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const proxyAliases = `{"Aliases":[{"AliasName":"alias/meridian/original","TargetKeyId":"proxy"}]}`

func TestProxyKeyCreation(t *testing.T) {
	const (
		west     = "arn:aws:kms:eu-west-1:444455556666:key/"
		metadata = `{"KeyMetadata":{"KeyId":"proxy","Arn":"proxy-arn"}}`
	)
	for _, tt := range []struct {
		name, key string
		replies   map[string]string
		lookups   []string
		want      string // the key that the backend gets
	}{
		{
			"first use", west + "k",
			map[string]string{"CreateKey": metadata, "CreateAlias": "{}"},
			[]string{"DescribeKey", "CreateKey", "CreateAlias"},
			"proxy-arn",
		},
		{"later use", west + "k", map[string]string{"DescribeKey": metadata}, []string{"DescribeKey"}, "proxy-arn"},
		{"backend without KMS", west + "k", nil, []string{"DescribeKey", "CreateKey"}, west + "k"},
	} {
		s := newScripted(t, tt.replies)
		sendQuery(s.proxy, "rds", "test", "Action=CopyDBSnapshot&KmsKeyId="+tt.key)
		got := strings.NewReplacer("%3A", ":", "%2F", "/").Replace(s.body)
		if !slices.Equal(s.seen, append(tt.lookups, "POST /")) || got != "Action=CopyDBSnapshot&KmsKeyId="+tt.want {
			t.Fatalf("%s: the backend got %q, ending with %s", tt.name, s.seen, got)
		}
		for i, operation := range tt.lookups {
			if !strings.HasPrefix(s.scopes[i], "444455556666 eu-west-1 ") {
				t.Errorf("%s: %s went to %s, want the key's account and Region", tt.name, operation, s.scopes[i])
			}
		}
	}
}

func TestUnknownKeyGetsNoProxyKey(t *testing.T) {
	const form = "Action=CopyDBSnapshot&KmsKeyId=unknown"
	s := newScripted(t, nil)
	s.withRealKMS(func(t *testing.T) {
		sendQuery(s.proxy, "rds", "test", form)
		if !slices.Equal(s.seen, []string{"POST /"}) || s.body != form {
			t.Errorf("the backend got %q, ending with %s", s.seen, s.body)
		}
	})
}

func TestTranslatedResponses(t *testing.T) {
	const stored, translated = keyPrefix + "proxy", keyPrefix + "original"
	s := newScripted(t, map[string]string{"ListAliases": proxyAliases, "POST /": stored})
	for _, tt := range []struct{ service, action, want string }{
		{"ses", "DescribeReceiptRule", translated},
		{"ses", "GetTemplate", stored}, // the user's text
		{"ec2", "DescribeVolumes", translated},
	} {
		w := sendQuery(s.proxy, tt.service, "test", "Action="+tt.action)
		if w.Body.String() != tt.want || s.kms.requests != nil {
			t.Errorf("%+v: got %s, with the KMS requests %q", tt, w.Body, s.kms.requests)
		}
	}
	for _, operation := range []string{"CreateTable", "RestoreTableToPointInTime", "DescribeBackup"} {
		s.replies[operation] = "X-Amz-Crc32=1|" + stored
		w := s.send("dynamodb " + operation + " {}")
		if w.Body.String() != translated {
			t.Errorf("%s: body = %s, want %s", operation, w.Body, translated)
		}
		// SDKs verify the length and the checksum.
		if w.Header().Get("Content-Length") != strconv.Itoa(len(translated)) || w.Header().Get("X-Amz-Crc32") != "" {
			t.Errorf("%s: the header describes the old body: %v", operation, w.Header())
		}
		if s.last.Header.Get("Accept-Encoding") != "" {
			t.Errorf("%s: the backend may compress its response", operation)
		}
	}
}

// TestLargeBodiesAreNotTranslated sends bodies that are too large to be read into memory.
func TestLargeBodiesAreNotTranslated(t *testing.T) {
	large := strings.Repeat(" ", maxControlBody+1)
	s := newScripted(t, map[string]string{"SendEmail": "{}"})
	if w := s.send("ses SendEmail " + large); w.Code != http.StatusOK || s.body != large {
		t.Errorf("a request of the SES v2 API: status %d, and the backend got %d bytes", w.Code, len(s.body))
	}
	s.replies["POST /"] = "Content-Length=" + strconv.Itoa(len(large)) + "|" + large
	if w := sendQuery(s.proxy, "ec2", "test", "Action=DescribeImages"); w.Body.String() != large {
		t.Errorf("a response: status %d with %d bytes", w.Code, w.Body.Len())
	}
}
