// Package storesearch finds texts in the files of a store, as somebody would who has its disk, and damages them.
package storesearch

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// mask is what package wal adds to each byte of a record. A test must find a text before it trusts that another is gone.
const mask = 0xA5

// Find returns the texts that any file in or below a directory has, plain or as a part of a record. It reads whole files, so
// it also finds records that the log has dropped.
func Find(t testing.TB, dir string, texts ...string) (found []string) {
	t.Helper()

	var files [][]byte
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}

		content, err := os.ReadFile(path)
		files = append(files, content)
		return err
	})
	if os.IsNotExist(err) && len(files) > 0 { // a running node has deleted a file, and may have moved its content
		return Find(t, dir, texts...)
	}
	if err != nil {
		t.Fatal(err)
	}

	for _, text := range texts {
		has := func(file []byte) bool {
			return bytes.Contains(file, []byte(text)) || bytes.Contains(file, masked(text))
		}
		if slices.ContainsFunc(files, has) {
			found = append(found, text)
		}
	}
	return found
}

// Damage passes each place at which the files of a store have a text in a record to change, as the bytes of its file and an
// offset. The store must be closed.
func Damage(t testing.TB, dir, text string, change func(file []byte, at int)) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*.seg"))
	if err != nil {
		t.Fatal(err)
	}

	isFound := false
	for _, path := range paths {
		file, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}

		places := placesOf(file, masked(text))
		if len(places) == 0 {
			continue
		}
		for _, at := range places {
			change(file, at)
		}
		if err := os.WriteFile(path, file, 0o600); err != nil {
			t.Fatal(err)
		}
		isFound = true
	}
	if !isFound {
		t.Fatalf("no file in %s has %q", dir, text)
	}
}

// FlipBit is a change for [Damage].
func FlipBit(file []byte, at int) { file[at] ^= 1 }

// ZeroSector is a change for [Damage]. It clears the 512 bytes around the offset.
func ZeroSector(file []byte, at int) {
	const sector = 512
	clear(file[at/sector*sector:][:sector])
}

func placesOf(file, text []byte) (places []int) {
	for from := 0; ; {
		at := bytes.Index(file[from:], text)
		if at < 0 {
			return places
		}
		places = append(places, from+at)
		from += at + len(text)
	}
}

func masked(text string) []byte {
	b := []byte(text)
	for n := range b {
		b[n] ^= mask
	}
	return b
}
