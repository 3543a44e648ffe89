package objectstore_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/meridian-kms/meridian/region/storage/objectstore"
	"github.com/meridian-kms/meridian/region/storage/objectstore/storagetest"
)

// places runs check against a local directory and a fake S3 bucket.
func places(t *testing.T, check func(t *testing.T, place string)) {
	t.Run("Folder", func(t *testing.T) { check(t, filepath.Join(t.TempDir(), "made", "at once")) })
	t.Run("S3", func(t *testing.T) {
		storagetest.S3(t)
		check(t, "s3://"+storagetest.Bucket+"/some/where/")
	})
}

func open(t *testing.T, place string) objectstore.Place {
	t.Helper()
	p, err := objectstore.Open(t.Context(), place)
	if err != nil {
		t.Fatal(err)
	}
	return objectstore.WithoutPauses(p)
}

func names(t *testing.T, p objectstore.Place, after string) (found []string) {
	t.Helper()
	for f, err := range p.List(t.Context(), after) {
		if err != nil {
			t.Fatal(err)
		}
		found = append(found, f.Name)
	}
	return found
}

func read(t *testing.T, p objectstore.Place, name string) []byte {
	t.Helper()
	r, err := p.Get(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(r)
	if err = errors.Join(err, r.Close()); err != nil {
		t.Fatal(err)
	}
	return b
}

// long is large enough to require a multipart upload.
var long = bytes.Repeat([]byte("0123456789abcde"), 600_000)

func TestPlaces(t *testing.T) {
	places(t, func(t *testing.T, place string) {
		ctx, p := t.Context(), open(t, place)
		if found := names(t, p, ""); len(found) > 0 {
			t.Errorf("a new place has %v", found)
		}
		for _, f := range []struct {
			name string
			text []byte
		}{{"c", nil}, {"a", []byte("short")}, {"b b+%", long}, {"d", long[:8<<20]}, {"e", long[:8<<20+1]}} {
			if err := p.Put(ctx, f.name, bytes.NewReader(f.text)); err != nil {
				t.Fatal(err)
			}
			if got := read(t, p, f.name); !bytes.Equal(got, f.text) {
				t.Errorf("%s has %d bytes, not the %d that were stored", f.name, len(got), len(f.text))
			}
		}
		if err := open(t, place+"/below").Put(ctx, "z", strings.NewReader("")); err != nil {
			t.Fatal(err)
		}
		if got := names(t, p, ""); !slices.Equal(got, []string{"a", "b b+%", "c", "d", "e"}) {
			t.Errorf("it lists %q", got)
		}
		if got := names(t, p, "b b+%"); !slices.Equal(got, []string{"c", "d", "e"}) {
			t.Errorf("after b b+%%, it lists %q", got)
		}
		if err := p.Put(ctx, "a", strings.NewReader("other")); !errors.Is(err, fs.ErrExist) || string(read(t, p, "a")) != "short" {
			t.Errorf("stored over a file: %v", err)
		}
		if err := errors.Join(p.Delete(ctx, "a"), p.Delete(ctx, "a")); err != nil {
			t.Error(err)
		}
		if _, err := p.Get(ctx, "a"); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "a") {
			t.Errorf("a deleted file: %v", err)
		}
		for _, name := range []string{"", ".", "..", "a/b", "../a"} {
			if err := p.Put(ctx, name, strings.NewReader("")); err == nil {
				t.Errorf("stored %q", name)
			}
		}
	})
}

// TestPutIsAtomic checks that a read error or cancellation leaves no file behind.
func TestPutIsAtomic(t *testing.T) {
	errRead := errors.New("refused")
	places(t, func(t *testing.T, place string) {
		p := open(t, place)
		for _, text := range [][]byte{nil, []byte("short"), long} {
			err := p.Put(t.Context(), "a", io.MultiReader(bytes.NewReader(text), iotest.ErrReader(errRead)))
			if !errors.Is(err, errRead) || len(names(t, p, "")) > 0 {
				t.Errorf("%d bytes and an error: %v, and there are %v", len(text), err, names(t, p, ""))
			}
			ctx, cancel := context.WithCancel(t.Context())
			r := io.MultiReader(bytes.NewReader(text), stop(cancel))
			if err := p.Put(ctx, "a", r); !errors.Is(err, context.Canceled) || len(names(t, p, "")) > 0 {
				t.Errorf("%d bytes and an end: %v, and there are %v", len(text), err, names(t, p, ""))
			}
		}
		if entries, err := os.ReadDir(place); err == nil && len(entries) > 0 {
			t.Errorf("there is %s", entries[0])
		}
	})
}

// TestPartsAreRemoved checks that Put deletes temporary files left by a crashed process.
func TestPartsAreRemoved(t *testing.T) {
	place := t.TempDir()
	if err := os.WriteFile(filepath.Join(place, ".part-1"), long, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := open(t, place).Put(t.Context(), "a", strings.NewReader("whole")); err != nil {
		t.Fatal(err)
	}
	if entries, err := os.ReadDir(place); err != nil || len(entries) != 1 {
		t.Errorf("there is %v, %v", entries, err)
	}
}

// stop is a reader that cancels a context when read.
type stop context.CancelFunc

func (s stop) Read([]byte) (int, error) {
	s()
	return 0, io.EOF
}

// TestTransientErrors injects S3 failures both before and after a request takes effect.
func TestTransientErrors(t *testing.T) {
	server := storagetest.S3(t)
	p := open(t, "s3://"+storagetest.Bucket)
	for _, c := range []struct {
		name   string
		text   []byte
		fails  string // method and query of the request that fails once
		status int
	}{
		{"unasked", []byte("short"), "PUT", http.StatusServiceUnavailable},
		{"unheard", []byte("short"), "PUT", -http.StatusInternalServerError},
		{"part", long, "PUT partNumber=2", http.StatusServiceUnavailable},
		{"end", long, "POST uploadId=", -http.StatusInternalServerError},
	} {
		var failed atomic.Bool
		server.Before = func(r *http.Request) int {
			if strings.HasPrefix(r.Method+" "+r.URL.Query().Encode(), c.fails) && failed.CompareAndSwap(false, true) {
				return c.status
			}
			return 0
		}
		if err := p.Put(t.Context(), c.name, bytes.NewReader(c.text)); err != nil {
			t.Errorf("%s: Put did not survive a transient error: %v", c.name, err)
		}
		if !failed.Load() {
			t.Errorf("%s: no request met the injected error", c.name)
		}
		if !bytes.Equal(read(t, p, c.name), c.text) {
			t.Errorf("%s: another text is stored", c.name)
		}
		server.Before = func(r *http.Request) int {
			return map[bool]int{true: http.StatusForbidden}[strings.HasPrefix(r.Method+" "+r.URL.Query().Encode(), c.fails)]
		}
		if err := p.Put(t.Context(), "never", bytes.NewReader(c.text)); err == nil || !strings.Contains(err.Error(), `store s3://safe/never: access key "writer" lacks permission`) {
			t.Errorf("a storage that refuses: %v", err)
		}
	}
	if found := server.Files(); !slices.Equal(found, []string{"end", "part", "unasked", "unheard"}) || server.Unfinished() > 0 {
		t.Errorf("there are %v and %d unfinished", found, server.Unfinished())
	}
}

func TestSplit(t *testing.T) {
	for _, c := range [][3]string{
		{"a", ".", "a"},
		{"x/y/a", "x/y/", "a"},
		{"/a", "/", "a"},
		{"x/", "x/", ""},
		{"s3://bucket/a", "s3://bucket/", "a"},
		{"s3://bucket/x/a", "s3://bucket/x/", "a"},
		{"s3://bucket/x/", "s3://bucket/x/", ""},
		{"s3://bucket", "s3://bucket", ""},
	} {
		if place, name := objectstore.Split(c[0]); place != c[1] || name != c[2] {
			t.Errorf("%s is %q in %q", c[0], name, place)
		}
	}
	for _, bad := range []string{"s3://", "s3:///a"} {
		if _, err := objectstore.Open(t.Context(), bad); err == nil {
			t.Errorf("opened %s", bad)
		}
	}
}

func TestNoRegion(t *testing.T) {
	storagetest.S3(t)
	t.Setenv("AWS_ENDPOINT_URL_S3", "")
	if _, err := objectstore.Open(t.Context(), "s3://safe"); err == nil || !strings.Contains(err.Error(), "set AWS_REGION") {
		t.Errorf("Open returned %v, want the advice to set AWS_REGION", err)
	}
}

// TestProfileOverridesDevelopmentCredentials checks that AWS_PROFILE takes precedence over the
// variables from `meridian env`.
func TestProfileOverridesDevelopmentCredentials(t *testing.T) {
	var signed atomic.Value
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		signed.Store(r.Header.Get("Authorization"))
		w.WriteHeader(http.StatusForbidden)
	}))
	defer s.Close()
	profiles := filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(profiles, []byte("[profile backups]\nregion = eu-west-1\naws_access_key_id = MINE\naws_secret_access_key = x\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{
		"AWS_CONFIG_FILE": profiles, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "AWS_ENDPOINT_URL_S3": s.URL,
		"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_REGION": "us-east-1",
	} {
		t.Setenv(name, value)
	}
	for profile, want := range map[string]string{"": "Credential=test/", "backups": "Credential=MINE/"} {
		t.Setenv("AWS_PROFILE", profile)
		if _, err := open(t, "s3://bucket/").Get(t.Context(), "file"); err == nil {
			t.Fatal("a forbidden file was read")
		}
		if got := signed.Load().(string); !strings.Contains(got, want) || strings.Contains(got, "/eu-west-1/") != (profile != "") {
			t.Errorf("with AWS_PROFILE=%s the call is signed %s", profile, got)
		}
	}
}
