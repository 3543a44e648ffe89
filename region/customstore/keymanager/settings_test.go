package keymanager_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"testing"

	"github.com/meridian-kms/meridian/region/customstore/keymanager"
)

// TestSecretsAreNotPrinted checks that fmt, slog and JSON output of Settings omits secrets.
func TestSecretsAreNotPrinted(t *testing.T) {
	s := keymanager.Settings{StoreID: "cks-1", Password: "hush-hush", Secret: "hush-hush"}
	var out bytes.Buffer
	slog.New(slog.NewJSONHandler(&out, nil)).Info("x", "settings", s, "pointer", &s)
	slog.New(slog.NewTextHandler(&out, nil)).Info("x", "settings", s, "pointer", &s)
	fmt.Fprintf(&out, "%v %+v %#v %s %q %x %d", s, s, s, s, s, s, s)
	fmt.Fprintln(&out, s, &s, []keymanager.Settings{s}, struct{ S keymanager.Settings }{s})
	_ = json.NewEncoder(&out).Encode(s)
	if bytes.Contains(out.Bytes(), []byte("hush")) || !bytes.Contains(out.Bytes(), []byte("cks-1")) {
		t.Errorf("printed %s", out.String())
	}
}
