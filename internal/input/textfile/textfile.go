// Package textfile is the one way in for the files that users bring (ADR 54).
//
// Editors, shells and spreadsheets save the same text as different bytes. This package returns
// it as UTF-8 with LF line ends and no byte order mark, so that no parser has to know:
//
//   - A file is UTF-16 if it begins with a byte order mark of UTF-16, and UTF-8 otherwise.
//   - CRLF becomes LF. A lone CR stays, because formats disagree about its meaning.
//   - Invalid UTF-8 or UTF-16, and NUL, are refused with their line, and never replaced.
//   - A file or a line past its limit is refused without reading the rest.
//
// Values are not text: [ReadValue] converts nothing.
// No error quotes a file, because many of them hold credentials.
package textfile

import (
	"bytes"
	"io"
	"os"
)

// MaxKeyFile is the size of the largest file of keys or certificates that a node reads.
const MaxKeyFile = 4 << 20

// Read returns the text of r, of which it accepts limit bytes. Errors call it by its name.
func Read(r io.Reader, name string, limit int64) ([]byte, error) {
	return NewReader(r, name, limit, 0).ReadAll()
}

// ReadFile is Read for the file at a path.
func ReadFile(path string, limit int64) ([]byte, error) {
	f, err := Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	return Read(f, path, limit)
}

// ReadKeyFile is ReadFile for keys, tokens and certificates. It converts as [KeyText] does.
func ReadKeyFile(path string, limit int64) ([]byte, error) {
	value, err := ReadValueFile(path, limit)
	if err != nil {
		return nil, err
	}
	return KeyText(value, path)
}

// KeyText converts a secret that Paceline itself parses, such as a login or a certificate. Such
// formats ignore comments and are checked by their parsers, so bytes that are not UTF-8 pass
// unchanged. A NUL in the first two bytes is refused, because no parser would name the encoding
// as the cause. Errors call the value by its name, and quote none of it.
func KeyText(value []byte, name string) ([]byte, error) {
	r := NewReader(bytes.NewReader(value), name, 0, 0)
	r.KeepInvalid = true

	text, err := r.ReadAll()
	if err != nil {
		return nil, err
	}
	if bytes.IndexByte(text[:min(2, len(text))], 0) >= 0 {
		return nil, &Error{Name: name, Line: 1, Cause: hasNUL, Remedy: saveAsUTF8}
	}

	// Joined files, such as a certificate and its chain, have a byte order mark each. PEM would skip the block after one.
	return bytes.ReplaceAll(text, []byte("\n"+markUTF8), []byte("\n")), nil
}

// Open opens a file for reading, and says in plain words why it cannot.
func Open(path string) (*os.File, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, systemError(path, err)
	}

	info, err := f.Stat()
	if err == nil && info.IsDir() {
		_ = f.Close()
		return nil, &Error{Name: path, Cause: "it is a directory", Remedy: "name a file"}
	}
	return f, nil
}

// ReadValue returns the bytes of r as they are, and refuses more than limit of them.
func ReadValue(r io.Reader, name string, limit int64) ([]byte, error) {
	value, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return nil, systemError(name, err)
	}
	if int64(len(value)) > limit {
		return nil, tooLarge(name, limit)
	}
	return value, nil
}

// ReadValueFile is ReadValue for the file at a path.
func ReadValueFile(path string, limit int64) ([]byte, error) {
	f, err := Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	return ReadValue(f, path, limit)
}

// HasBOM reports whether a value begins with a byte order mark of UTF-8 or UTF-16.
func HasBOM(value []byte) bool {
	return bytes.HasPrefix(value, []byte(markUTF8)) || IsUTF16(value)
}

// IsUTF16 reports whether a value begins with a byte order mark of UTF-16.
func IsUTF16(value []byte) bool {
	return bytes.HasPrefix(value, []byte(markUTF16LE)) || bytes.HasPrefix(value, []byte(markUTF16BE))
}

// TrimLineEnd removes one final LF or CRLF.
func TrimLineEnd(value []byte) []byte {
	value, hadLF := bytes.CutSuffix(value, []byte("\n"))
	if !hadLF {
		return value
	}
	return bytes.TrimSuffix(value, []byte("\r"))
}
