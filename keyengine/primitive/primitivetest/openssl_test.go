package primitivetest

import "testing"

func TestIsOpenSSL3(t *testing.T) {
	for version, want := range map[string]bool{
		"OpenSSL 3.0.17 1 Jul 2025 (Library: OpenSSL 3.0.17 1 Jul 2025)\n": true,
		"OpenSSL 10.0.0":              true,
		"OpenSSL 1.1.1w  11 Sep 2023": false,
		"LibreSSL 3.3.6":              false,
	} {
		if got := isOpenSSL3(version); got != want {
			t.Errorf("isOpenSSL3(%q) = %t, want %t", version, got, want)
		}
	}
}
