package rules

import "testing"

func TestJavaSDKsHaveDifferentNames(t *testing.T) {
	for userAgent, want := range map[string]string{
		"aws-sdk-java/1.12.797 Linux/6.1 OpenJDK_64-Bit_Server_VM/17.0.15 cfg/retry-mode/legacy": "aws-sdk-java-v1",
		"aws-sdk-java/2.59.7 md/io#sync ua/2.1 api/KMS#2.59.x lang/java#17.0.15":                 "aws-sdk-java",
	} {
		req := Request{userAgent: userAgent}
		if got := req.SDK(); got != want {
			t.Errorf("%s: got %q, want %q", userAgent, got, want)
		}
	}
}
