package faultlog

import "testing"

func TestQuotasAreParsedAsByNodes(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{"", "off"},
		{"base: aws\nrates: {CreateKey: '5'}", "aws, CreateKey 5/s"},
		{"rates: {CreateKey: 010}", "CreateKey 10/s"},
		{`{"rates": {"rsa": "1e2", "ecc": 0x1p-1}}`, "ecc 0.5/s, rsa 100/s"},
	} {
		got, err := ParseQuotas([]byte(tt.text))
		if err != nil {
			t.Errorf("%q: %v", tt.text, err)
		} else if got.String() != tt.want {
			t.Errorf("%q is read as %q, want %q", tt.text, got, tt.want)
		}
	}
}
