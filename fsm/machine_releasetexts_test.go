package fsm_test

import (
	"flag"
	"go/scanner"
	gotoken "go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var textsOf = flag.String("texts-of", "", "record the texts of this directory, a release's package fsm, in the file of -texts-to")

var textsTo = flag.String("texts-to", "", "the file that -texts-of writes")

// neverStored are the files whose texts only reach readers and logs.
var neverStored = []string{
	"machine_logentry.go", "machine_snapshot.go", "autoscale_explanation.go",
	"entry.go", "snapshot.go", "why.go", // their names up to 0.5.0
}

// TestReleaseTexts checks that every text of a release's state machine is still in the source.
// It guards the texts that the logs of TestReleaseLogs do not reach, such as those of limits.
// Remove a line from testdata/releases/*.texts only if Apply can neither store nor return its text,
// or if it is newer than 0.3.0 and words an error that no row copies (ADR 70).
func TestReleaseTexts(t *testing.T) {
	if *textsOf != "" {
		lines := slices.Sorted(maps.Keys(textsIn(t, *textsOf, neverStored)))
		must(t, os.WriteFile(*textsTo, []byte(strings.Join(lines, "\n")+"\n"), 0o644))
		return
	}

	files, err := filepath.Glob("testdata/releases/*.texts")
	must(t, err)
	if len(files) == 0 {
		t.Fatal("there are no recorded texts")
	}

	have := textsIn(t, ".", nil)
	for _, file := range files {
		for text := range strings.SplitSeq(strings.TrimSpace(string(readFile(t, file))), "\n") {
			if !have[text] {
				t.Errorf("%s: %s is gone; if the state can hold it, old and new nodes now compute different digests", file, text)
			}
		}
	}
}

// textsIn returns the string literals with a space in them, quoted, of a package and those below it.
func textsIn(t *testing.T, dir string, except []string) map[string]bool {
	texts := map[string]bool{}
	must(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.Name() == "testdata":
			return filepath.SkipDir
		case filepath.Ext(path) != ".go", strings.HasSuffix(path, "_test.go"), slices.Contains(except, d.Name()):
			return nil
		}

		source := readFile(t, path)
		var s scanner.Scanner
		s.Init(gotoken.NewFileSet().AddFile(path, -1, len(source)), source, nil, 0)
		for _, kind, literal := s.Scan(); kind != gotoken.EOF; _, kind, literal = s.Scan() {
			text, err := strconv.Unquote(literal)
			if kind == gotoken.STRING && err == nil && strings.Contains(text, " ") && !strings.HasPrefix(text, `json:"`) {
				texts[strconv.Quote(text)] = true
			}
		}
		return nil
	}))
	return texts
}
