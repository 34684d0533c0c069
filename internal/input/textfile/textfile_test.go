package textfile_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/textfile/textfiletest"
)

func TestRead(t *testing.T) {
	for _, c := range []struct{ name, in, want, wantErr string }{
		{name: "empty"},
		{name: "only a mark", in: "\xff\xfe"},
		{name: "lone CR", in: "a\rb\r", want: "a\rb\r"},
		{name: "mark inside", in: "a\ufeffb\ufffd", want: "a\ufeffb\ufffd"},
		{name: "at the limit", in: strings.Repeat("a", 16), want: strings.Repeat("a", 16)},
		{name: "past the limit", in: strings.Repeat("a", 17), wantErr: "f: it is larger than the limit of 16 bytes; "},
		{name: "limit inside a letter", in: "a" + strings.Repeat("é", 8), wantErr: "f: it is larger"},
		{name: "Latin-1", in: "a\r\nb\ncaf\xe9\n", wantErr: "f:3: the text is not UTF-8; save the file as UTF-8"},
		{name: "cut letter", in: "a\xc3", wantErr: "f:1: the text is not UTF-8"},
		{name: "NUL", in: "a\nb\x00", wantErr: "f:2: the text has a NUL byte"},
		{name: "UTF-32", in: "\xff\xfe\x00\x00a\x00\x00\x00", wantErr: "f:1: the text has a NUL byte"},
		{name: "UTF-32BE", in: "\x00\x00\xfe\xff\x00\x00\x00a", wantErr: "f:1: the text has a NUL byte"},
		{name: "UTF-16LE without a mark", in: "a\x00b\x00", wantErr: "f:1: the text has a NUL byte, so it is binary, UTF-32, or UTF-16 without a byte order mark; save the file as UTF-8"},
		{name: "UTF-16BE without a mark", in: "\x00a\x00b", wantErr: "f:1: the text has a NUL byte"},
		{name: "Latin-1 after a mark", in: "\ufeffa\ncaf\xe9\n", wantErr: "f:2: the text is not UTF-8"},
		{name: "U+FFFD in UTF-16", in: "\xff\xfe\x3d\xd8\x00\xde\xfd\xff", want: "😀\ufffd"},
		{name: "surrogate after U+FFFD", in: "\xfe\xff\xff\xfd\x00\n\xde\x00\xde\x00", wantErr: "f:2: the file begins as UTF-16"},
		{name: "odd UTF-16", in: "\xff\xfea\x00\n\x00b", wantErr: "f:2: the file begins as UTF-16"},
		{name: "lone surrogate", in: "\xff\xfe\x3d\xd8a\x00", wantErr: "f:1: the file begins as UTF-16"},
		{name: "final surrogate", in: "\xff\xfe\x3d\xd8", wantErr: "f:1: the file begins as UTF-16"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := textfile.Read(strings.NewReader(c.in), "f", 16)
			if string(got) != c.want || (err == nil) != (c.wantErr == "") || (err != nil && !strings.HasPrefix(err.Error(), c.wantErr)) {
				t.Errorf("got %q, %v; want %q, %s", got, err, c.want, c.wantErr)
			}
		})
	}
}

func TestEveryFormGivesTheSameLines(t *testing.T) {
	pieces := []string{"key", " ", "\t", "\n", "\n", "é", "日本", "😀", "\ufffd", "a\rb", strings.Repeat("long", 3000)}
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		text := ""
		for range random.IntN(20) {
			text += pieces[random.IntN(len(pieces))]
		}

		for _, form := range textfiletest.Forms(text) {
			got, err := textfile.Read(bytes.NewReader(form.Data), "f", 1<<20)
			if err != nil || string(got) != text {
				t.Fatalf("seed %d, %s: got %.80q, %v", seed, form.Name, got, err)
			}

			r := textfile.NewReader(iotest.OneByteReader(bytes.NewReader(form.Data)), "f", 0, 0)
			number := 0
			for want := range strings.Lines(text) {
				number++
				line, err := r.ReadLine()
				if err != nil || string(line) != strings.TrimSuffix(want, "\n") || r.Line() != number {
					t.Fatalf("seed %d, %s: line %d is %d: %.80q, %v", seed, form.Name, number, r.Line(), line, err)
				}
			}
			if _, err := r.ReadLine(); !errors.Is(err, io.EOF) {
				t.Fatalf("seed %d, %s: after the last line: %v", seed, form.Name, err)
			}
		}
	}
}

func TestOptions(t *testing.T) {
	r := textfile.NewReader(strings.NewReader("caf\xe9\ra\x00\r\nb\r"), "f", 0, 0)
	r.KeepInvalid = true
	r.SplitAtCR = true

	got, err := r.ReadAll()
	if want := "caf\xe9\na\x00\nb\n"; err != nil || string(got) != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestLimitsStopTheReading(t *testing.T) {
	const limit = 1 << 20
	for name, read := range map[string]func(io.Reader) ([]byte, error){
		"file":  func(r io.Reader) ([]byte, error) { return textfile.Read(r, "f", limit) },
		"line":  func(r io.Reader) ([]byte, error) { return textfile.NewReader(r, "f", 0, limit).ReadLine() },
		"value": func(r io.Reader) ([]byte, error) { return textfile.ReadValue(r, "f", limit) },
	} {
		source := &textfiletest.Endless{Body: "endless é "}
		var err error
		allocated := textfiletest.Allocated(func() { _, err = read(source) })

		if !errors.Is(err, textfile.ErrTooLarge) || !strings.Contains(err.Error(), "1 MiB") {
			t.Errorf("%s: %v", name, err)
		}
		if source.Count > limit+64<<10 || allocated > 8*limit {
			t.Errorf("%s: read %d bytes and allocated %d", name, source.Count, allocated)
		}
	}
}

func TestSecretsStayByteForByte(t *testing.T) {
	for in, want := range map[string]string{
		"abcd\n": "abcd", "abcd\r\n": "abcd", "a\n\n": "a\n", "a\r": "a\r", "a\r\nb": "a\r\nb",
		"\ufeffa": "\ufeffa", "\xff\xfea\x00": "\xff\xfea\x00",
	} {
		value, err := textfile.ReadValue(strings.NewReader(in), "f", 16)
		if got := textfile.TrimLineEnd(value); err != nil || string(got) != want {
			t.Errorf("%q: got %q, %v; want %q", in, got, err, want)
		}
	}
}

func TestKeyFiles(t *testing.T) {
	for _, c := range []struct{ in, want, wantErr string }{
		{in: ""},
		{in: "# Zo\xeb\r\nkey\n\x00", want: "# Zo\xeb\nkey\n\x00"},
		{in: "\ufeffa\n\ufeffb", want: "a\nb"},
		{in: "\xff\xfek\x00", want: "k"},
		{in: "k\x00e\x00y\x00", wantErr: "line 1: the text has a NUL byte"},
		{in: "\x00k\x00e\x00y", wantErr: "line 1: the text has a NUL byte"},
		{in: "\xff\xfe\x00\x00k\x00\x00\x00", wantErr: "line 1: the text has a NUL byte"},
		{in: "\xff\xfek\x00e", wantErr: "line 1: the file begins as UTF-16"},
	} {
		path := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(path, []byte(c.in), 0o600); err != nil {
			t.Fatal(err)
		}

		if got, err := textfile.KeyText([]byte(c.in), ""); string(got) != c.want || (err == nil) != (c.wantErr == "") {
			t.Errorf("%q as a value: got %q, %v; want %q, %s", c.in, got, err, c.want, c.wantErr)
		}

		got, err := textfile.ReadKeyFile(path, 64)
		if string(got) != c.want || (err == nil) != (c.wantErr == "") || (err != nil && !strings.HasPrefix(textfile.Reason(err), c.wantErr)) {
			t.Errorf("%q: got %q, %v; want %q, %s", c.in, got, err, c.want, c.wantErr)
		}
	}
}

func TestUnreadableFiles(t *testing.T) {
	dir := t.TempDir()
	if _, err := textfile.ReadFile(dir, 1); err == nil || err.Error() != dir+": it is a directory; name a file" {
		t.Errorf("directory: %v", err)
	}

	missing := filepath.Join(dir, "missing")
	if _, err := textfile.ReadFile(missing, 1); !errors.Is(err, fs.ErrNotExist) || err.Error() != missing+": no such file; check the path" {
		t.Errorf("missing file: %v", err)
	}
}

func FuzzRead(f *testing.F) {
	for _, form := range textfiletest.Forms("a: é\n😀\r") {
		f.Add(form.Data)
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		text, err := textfile.Read(bytes.NewReader(data), "f", 1<<20)
		slow, slowErr := textfile.Read(iotest.OneByteReader(bytes.NewReader(data)), "f", 1<<20)
		if !bytes.Equal(text, slow) || (err == nil) != (slowErr == nil) {
			t.Fatalf("got %q, %v at once, but %q, %v byte by byte", text, err, slow, slowErr)
		}
		if !utf8.Valid(text) {
			t.Fatalf("%q is not UTF-8", text)
		}

		if err == nil && textfile.IsUTF16(data) && !bytes.Contains(data, []byte("\r")) {
			again := "\ufeff" + string(text)
			if !bytes.Equal(data, textfiletest.UTF16(again, binary.LittleEndian)) && !bytes.Equal(data, textfiletest.UTF16(again, binary.BigEndian)) {
				t.Fatalf("decoding changed the text to %q", text)
			}
		}

		if utf8.Valid(data) && !bytes.Contains(data, []byte{0}) && len(data) <= 1<<20 {
			want := strings.ReplaceAll(strings.TrimPrefix(string(data), "\ufeff"), "\r\n", "\n")
			if err != nil || string(text) != want {
				t.Fatalf("got %q, %v; want %q", text, err, want)
			}
		}
	})
}

func TestIsUTF16(t *testing.T) {
	for value, want := range map[string]bool{
		"\xff\xfep\x00": true, "\xfe\xff\x00p": true,
		"": false, "\ufeffpw": false, "pw\x00x": false, "p\x00w\x00": false,
	} {
		if textfile.IsUTF16([]byte(value)) != want {
			t.Errorf("%q: want %v", value, want)
		}
	}
}
