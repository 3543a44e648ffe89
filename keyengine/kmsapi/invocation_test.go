package kmsapi

import (
	"strings"
	"testing"
)

func TestInvocationID(t *testing.T) {
	const uuid, php = "8f1a3c5e-0000-4000-8000-00000000abcd", "8f1a3c5e00004000800000000000abcd"
	for sent, want := range map[string]string{
		uuid: uuid, php: php, "": "", php[1:]: "", uuid + " " + php: "", strings.Repeat("a", 129): "",
	} {
		if got := InvocationID(map[string][]string{"Amz-Sdk-Invocation-Id": strings.Fields(sent)}); got != want {
			t.Errorf("InvocationID(%q) = %q, want %q", sent, got, want)
		}
	}
}
