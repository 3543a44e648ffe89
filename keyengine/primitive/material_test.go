package primitive_test

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/aesgcm"
	"github.com/meridian-kms/meridian/keyengine/primitive/primitivetest"
)

const marker = "MARKER-OF-SECRET-BYTES"

// leaksMarker reports whether s contains the secret marker in any format that Go uses for bytes.
func leaksMarker(s string) bool {
	b := []byte(marker)
	for _, form := range []string{"%s", "%x", "%X", "%v", "%#v", "%q"} {
		if strings.Contains(s, strings.Trim(fmt.Sprintf(form, b), `[]"`)) {
			return true
		}
	}
	return strings.Contains(s, "4d, 0x41") || strings.Contains(s, "TUFSS0VSLU9G") // the marker as %#v inside a struct, and as base64
}

// TestNothingPrintsMaterial checks that no fmt verb, logger or encoder leaks key material, even
// from unexported fields, whose methods fmt ignores.
func TestNothingPrintsMaterial(t *testing.T) {
	m := primitive.NewMaterial([]byte(marker))
	type holder struct {
		Public primitive.Material
		hidden primitive.Material
		list   []primitive.Material
	}
	values := []any{m, &m, []primitive.Material{m}, map[string]primitive.Material{"m": m}, holder{m, m, []primitive.Material{m}}, &holder{m, m, nil}}
	for _, v := range values {
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%X", "%d", "%p", "%t"} {
			if s := fmt.Sprintf(verb, v); leaksMarker(s) {
				t.Errorf("%s of %T: %s", verb, v, s)
			}
		}
		var log bytes.Buffer
		slog.New(slog.NewTextHandler(&log, nil)).Info("x", "v", v)
		slog.New(slog.NewJSONHandler(&log, nil)).Info("x", "v", v)
		if leaksMarker(log.String()) {
			t.Errorf("log of %T: %s", v, log.String())
		}
		j, _ := json.Marshal(v)
		x, _ := xml.Marshal(v)
		c, _ := cbor.Marshal(v)
		var g bytes.Buffer
		_ = gob.NewEncoder(&g).Encode(v)
		if s := string(j) + string(x) + string(c) + g.String(); leaksMarker(s) {
			t.Errorf("%T encodes as %q", v, s)
		}
	}
	for _, s := range []string{fmt.Sprint(m), fmt.Sprintf("%#v", m), m.String(), m.GoString(), m.LogValue().String()} {
		if s != "redacted" {
			t.Errorf("material prints as %q, want %q", s, "redacted")
		}
	}
	if j, err := json.Marshal(map[string]any{"m": m}); err != nil || string(j) != `{"m":"redacted"}` {
		t.Errorf("json.Marshal = %s, %v; want the value %q", j, err, "redacted")
	}
	if !leaksMarker(fmt.Sprint([]byte(marker))) || !leaksMarker(fmt.Sprintf("%#v", []byte(marker))) {
		t.Error("leaksMarker fails to detect an unredacted secret")
	}
}

func TestBinaryEncodingFails(t *testing.T) {
	m := primitive.NewMaterial([]byte(marker))
	if _, err := cbor.Marshal(m); err == nil {
		t.Error("CBOR")
	}
	if _, err := m.MarshalBinary(); err == nil {
		t.Error("binary")
	}
	if err := gob.NewEncoder(&bytes.Buffer{}).Encode(m); err == nil {
		t.Error("gob")
	}
}

func TestMaterialOwnsItsBytes(t *testing.T) {
	raw := []byte(marker)
	m := primitive.NewMaterial(raw)
	clear(raw)
	got := m.Bytes()
	if string(got) != marker || m.Len() != len(marker) {
		t.Fatalf("after its source was cleared, material = %q with Len %d, want %q", got, m.Len(), marker)
	}
	clear(got)
	if string(m.Bytes()) != marker {
		t.Error("Bytes shares the bytes")
	}
}

func TestDestroy(t *testing.T) {
	m := primitive.NewMaterial([]byte(marker))
	shared := m
	var seen []byte
	if err := m.Use(func(b []byte) error { seen = b; return nil }); err != nil {
		t.Fatal(err)
	}
	m.Destroy()
	m.Destroy() // Destroy is idempotent
	if !bytes.Equal(seen, make([]byte, len(marker))) {
		t.Error("the bytes are not cleared")
	}
	for _, gone := range []primitive.Material{m, shared, {}} {
		if gone.Bytes() != nil || gone.Len() != 0 || gone.Equal(gone) {
			t.Error("destroyed material is usable")
		}
		if err := gone.Use(func([]byte) error { t.Error("used"); return nil }); !errors.Is(err, primitive.ErrDestroyed) {
			t.Errorf("Use of destroyed material returned %v, want ErrDestroyed", err)
		}
	}
	primitive.Material{}.Destroy()
}

// Destroy must not block or zero the key during a Use in progress, but must reject new uses.
func TestDestroyDuringUse(t *testing.T) {
	m := primitive.NewMaterial([]byte(marker))
	var seen []byte
	err := m.Use(func(b []byte) error {
		seen = b
		return m.Use(func([]byte) error { // two overlapping uses
			m.Destroy()
			if string(b) != marker {
				t.Error("key was zeroed while in use")
			}
			if err := m.Use(func([]byte) error { return nil }); !errors.Is(err, primitive.ErrDestroyed) {
				t.Errorf("a use after Destroy: %v", err)
			}
			return nil
		})
	})
	if err != nil || !bytes.Equal(seen, make([]byte, len(marker))) {
		t.Errorf("after the last use: %q, %v", seen, err)
	}
}

func TestEqual(t *testing.T) {
	a := primitive.NewMaterial([]byte("a"))
	for s, want := range map[string]bool{"a": true, "b": false, "aa": false, "": false} {
		if got := a.Equal(primitive.NewMaterial([]byte(s))); got != want {
			t.Errorf("a equals %q: %t", s, got)
		}
	}
}

func TestUseReturnsTheError(t *testing.T) {
	want := errors.New("mine")
	if err := primitive.NewMaterial([]byte("x")).Use(func([]byte) error { return want }); err != want {
		t.Error(err)
	}
}

func TestSet(t *testing.T) {
	set := primitive.NewSet(aesgcm.Provider{})
	m, err := set.Generate(keyspec.SymmetricDefault, primitivetest.Rand(1))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := set.Encrypter(keyspec.SymmetricDefault, m); err != nil {
		t.Error(err)
	}
	if _, err := set.Generate("RSA_2048", primitivetest.Rand(1)); !errors.Is(err, primitive.ErrSpec) {
		t.Error(err)
	}
	if _, err := set.Encrypter("RSA_2048", m); !errors.Is(err, primitive.ErrSpec) {
		t.Error(err)
	}
	if _, ok := (primitive.Set{}).Lookup(keyspec.SymmetricDefault); ok {
		t.Error("the empty set has a provider")
	}
	defer func() {
		if recover() == nil {
			t.Error("NewSet accepted duplicate providers")
		}
	}()
	primitive.NewSet(aesgcm.Provider{}, aesgcm.Provider{})
}
