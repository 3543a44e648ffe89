package textfile

import (
	"errors"
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"
	"testing/iotest"
)

// endlessFile reports the given mode and size, and never ends.
type endlessFile struct {
	fs.FileInfo
	mode       fs.FileMode
	size, read int64
}

func (f *endlessFile) Stat() (fs.FileInfo, error) { return f, nil }
func (f *endlessFile) Mode() fs.FileMode          { return f.mode }
func (f *endlessFile) Size() int64                { return f.size }
func (f *endlessFile) Close() error               { return nil }

func (f *endlessFile) Read(p []byte) (int, error) {
	f.read += int64(len(p))
	return copy(p, strings.Repeat("x", len(p))), nil
}

func TestReadFileStopsAtTheLimit(t *testing.T) {
	const limit = 64 << 10
	for name, test := range map[string]struct {
		file     endlessFile
		wantRead int64
	}{
		"large file":   {endlessFile{size: 20 << 30}, 0},
		"growing file": {endlessFile{size: 1}, limit + 1},
		"pipe":         {endlessFile{mode: fs.ModeNamedPipe}, limit + 1},
	} {
		_, err := ReadFile(func(string) (fs.File, error) { return &test.file, nil }, "a.txt", limit)
		if !errors.Is(err, ErrTooLarge) || !strings.Contains(err.Error(), "a.txt: the file is larger than the limit of 64 KiB") || test.file.read != test.wantRead {
			t.Errorf("%s: read %d bytes, want %d: %v", name, test.file.read, test.wantRead, err)
		}
	}
	files := fstest.MapFS{"a": {Data: []byte("12345")}}
	if b, err := ReadFile(files.Open, "a", 5); err != nil || string(b) != "12345" {
		t.Errorf("a file at the limit: %q, %v", b, err)
	}
	if _, err := ReadFile(files.Open, "b", 5); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
}

func TestLinesStopsAtTheLimits(t *testing.T) {
	for _, test := range []struct {
		maxFile int64
		want    string
	}{{1 << 30, "the line is larger than the limit of 8 KiB"}, {5 << 10, "the file is larger than the limit of 5 KiB"}} {
		file := &endlessFile{mode: fs.ModeNamedPipe}
		r, err := Open(func(string) (fs.File, error) { return file, nil }, "a", test.maxFile)
		if err != nil {
			t.Fatal(err)
		}
		for _, err = range Lines(r, 8<<10) {
			if err == nil {
				t.Error("got a part of the line")
			}
		}
		if err == nil || !strings.Contains(err.Error(), test.want) || file.read > 16<<10 {
			t.Errorf("read %d bytes: %v; want %s", file.read, err, test.want)
		}
	}
}

func FuzzLinesAgreesWithDecode(f *testing.F) {
	for _, file := range []string{
		"", "a", "\ufeffa\r\n\r\nb\rc\n", "\n```json\na\n```\n", "a\n\xeb", "a\n\x00",
		"\xff\xfea\x00\r\x00\n\x00\x3d\xd8\x80\xde", "\x00a\x00\n\xd8\x3d\x00b", "a\x00b",
	} {
		f.Add(file)
	}
	f.Fuzz(func(t *testing.T, file string) {
		want, wantErr := Decode([]byte(file))
		var got strings.Builder
		var gotErr error
		for line, err := range Lines(iotest.OneByteReader(strings.NewReader(file)), 4*len(file)) {
			got.WriteString(line + "\n")
			gotErr = err
		}
		if strings.Contains(want, fence) || strings.Contains(file, " "+fence) {
			t.Skip("a stream cannot tell whether a fence is the last line")
		}
		if (gotErr == nil) != (wantErr == nil) || gotErr == nil && strings.TrimRight(got.String(), " \n") != strings.TrimRight(want, " \n") {
			t.Errorf("%q: got %q, %v; want %q, %v", file, got.String(), gotErr, want, wantErr)
		}
	})
}
