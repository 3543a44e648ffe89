package identity

import "testing"

func TestWithMirrored(t *testing.T) {
	const stored = `accounts:
- {id: "000000000000", mirrored: true, revokedAccessKeys: [AKIAREVOKED000000001]}
- {id: "111111111111", mirrored: true}
- {id: "222222222222"}`
	text, err := WithMirrored([]byte(`accounts: [{id: 111111111111}]`), []byte(stored))
	if err != nil {
		t.Fatal(err)
	}
	d, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	if !d.Revoked("AKIAREVOKED000000001") {
		t.Error("the mirrored account has lost its revoked access key")
	}
	if d.Mirrored("111111111111") {
		t.Error("a mirrored account has replaced the one that the file defines")
	}
	if accounts, _, _, _ := d.Counts(); accounts != 2 {
		t.Errorf("got %d accounts, want 2, without the one that the user removed", accounts)
	}
}
