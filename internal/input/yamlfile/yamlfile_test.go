package yamlfile_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/textfile/textfiletest"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
)

// read returns the documents of a text as templates in JSON.
func read(text string, isStrict bool) (string, error) {
	templates, _, err := readExplained(text, isStrict)
	return templates, err
}

// readExplained also reports whether a mistake was left for a node to refuse.
func readExplained(text string, isStrict bool) (templates string, hasMistake bool, err error) {
	docs, err := new(yamlfile.Reader).Parse("f", []byte(text))
	if err != nil {
		return "", false, err
	}

	var out []string
	for _, doc := range docs {
		decoder := yamlfile.Decoder{Name: "f", Strict: isStrict}
		fields, err := decoder.Decode(doc, reflect.TypeFor[fsm.Template]())
		if err != nil {
			return "", false, err
		}
		raw, err := json.Marshal(fields)
		if err != nil {
			return "", false, err
		}
		out = append(out, string(raw))
		hasMistake = hasMistake || len(decoder.Explanations) > 0
	}
	return strings.Join(out, " "), hasMistake, nil
}

var values = map[string]string{
	"":                                        "",
	"# nothing\n---\n---\nx-a: 1\n":           "",
	"name: 010\nversion: 010":                 `{"name":"010","version":10}`,
	"version: 0o10\nrevision: 0x1_0":          `{"revision":16,"version":8}`,
	"revision: 18446744073709551615":          `{"revision":18446744073709551615}`,
	"labels: {1.0: 1.0, ~: no, x-a: 0x1}":     `{"labels":{"1.0":"1.0","x-a":"0x1","~":"no"}}`,
	"args: [~, null, '', 2024-01-01]":         `{"args":["~","null","","2024-01-01"]}`,
	"name: !!binary aGk=\nversion: !!int '3'": `{"name":"hi","version":3}`,
	"version: null\nargs: ~\nstop:\nnewer:":   `{"args":null,"newer":null,"stop":null,"version":null}`,
	"name: ! '12'":                            `{"name":"12"}`,
	"stop: {x-a: 1, grace: 1d, timeout: 90s}": `{"stop":{"grace":"24h0m0s","timeout":"90s"}}`,
	"resources: {storageGiB: 1Ti}":            `{"resources":{"storageGiB":1024}}`,
	"newer: {a: [010, '1', true, yes]}":       `{"newer":{"a":[10,"1",true,"yes"]}}`,
	"labels: {&k a: 1, b: *k}":                `{"labels":{"a":"1","b":"a"}}`,
	`{"name": 1.10} {"name": "\ud83d\ude00"}`: `{"name":"1.10"} {"name":"😀"}`,
	`{"name": "a", } # not JSON`:              `{"name":"a"}`,
	"- name: a\n- name: b":                    `{"name":"a"} {"name":"b"}`,

	"x-a: &a {k: 1, l: 1}\nx-b: &b {k: 2, l: 2, m: 2}\nlabels: {<<: [*a, *b], k: 0}": `{"labels":{"k":"0","l":"1","m":"2"}}`,
	"name: &n a\n---\nname: *n\nimage: &n b\n---\nname: *n":                          `{"name":"a"} {"image":"b","name":"a"} {"name":"b"}`,
}

func TestValues(t *testing.T) {
	for text, want := range values {
		if got, err := read(text, false); err != nil || got != want {
			t.Errorf("%q: got %s, %v; want %s", text, got, err, want)
		}
	}
}

var mistakes = map[string]string{
	"// a\n{}":                      "f:1: JSON has no comments",
	`{"name": /* a */ "b"}`:         "f:1: JSON has no comments",
	"```yaml\na: 1":                 "f:1: this line is a code fence",
	"a:\u00a0b\nc: 1":               "f:1: the line has a no-break space",
	"a: 1\nb: !x y":                 "f:2: a value begins with !",
	"a: 1\nb: ! y":                  "f:2: a value begins with !",
	"a: 1\nb: !x!y":                 "f:2: a value begins with !",
	"x-a: !Ref [b]":                 "f:1: a value begins with !",
	"a: !!python/tuple [1]":         "safe_dump",
	"a: !!binary /w==":              "not UTF-8",
	"a:\n\tb: 1":                    "f:2: a tab indents",
	"a:\n  b: 1\n\tc: 2":            "f:3: a tab indents",
	"é: `ls`":                       "f:1: a value cannot begin with `",
	"a: 1\nb: %x":                   "f:2: a value cannot begin with %",
	"a: 1\nb: *x":                   "f:2: a value begins with *",
	"a: &a [*a]":                    "inside the value",
	"a: &a {<<: *a}":                "inside the value",
	"a: 1\nb: 'x\nc: 2\n":           "f:2: a quote is never closed",
	"a: 1\nb: \"C:\\dir\"":          "f:2: a backslash",
	"a: 1\nb: \"C:\\Users\"":        "f:2: a backslash",
	"a: \"\\ud83d\\ude00\"":         "write the character itself",
	"a: 1\nb: [1, 2\nc: 3\n":        "f:2: a list in [ ] is not closed",
	"a: 1\nb: x: y":                 "f:2: a colon is where no key can be",
	"a: 1\nb\nc: 2":                 "f:2: this line is no key: value pair",
	"a:\n    b: 1\n  c: 2":          "f:3: this line does not fit",
	"a: >out":                       "begins with | or >",
	"a: {{ b }}":                    "placeholder",
	"a: 1\nb: \x1b[0m":              "f:2: the line contains the control character U+001B",
	"a: 1\nb: 2\na: 3":              `f:3: "a" is already set on line 1`,
	"{\"a\": 1,\n\"a\": 2}":         `f:2: "a" is already set on line 1`,
	"<<: {a: 1}\n<<: {b: 1}":        "f:2: << is set twice",
	"<<: 1":                         "can only merge",
	"name=web":                      "f:1: expected key: value pairs",
	"%YAML 2.0\n---\na: 1":          "unknown version",
	"{\"a\": \"b\"\n\"c\": 2}":      "f:2: this is not valid JSON",
	"{\"a\": [1,\n":                 "ends too early",
	"{\n\"a\": \"\\ud83d\"}":        "f:2: a \\u escape is half",
	"{\n\"a\": \"C:\\dir\"}":        "f:2: a backslash",
	`{"args": [null]}`:              "args contains null",
	"name: a\ncomand: b":            "f:2: comand is not a known field; did you mean command?",
	"stop:\n  grace: 5":             `f:2: stop.grace must be a duration`,
	"createdAt: 2026-05-01":         `f:1: createdAt must be a time such as`,
	"version: 1.5":                  `version must be a whole number, not "1.5"`,
	"args: a":                       `args must be a list, not "a"`,
	"name: [a]":                     "name must be a single value, not a list",
	"stop: {signalAll: perhaps}":    "must be true or false",
	"resources: {storageGiB: 512M}": "whole number of GiB",
}

func TestMistakes(t *testing.T) {
	for text, want := range mistakes {
		if got, err := read(text, true); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %s, %v; want an error with %q", text, got, err, want)
		}
	}
}

func TestLineOf(t *testing.T) {
	docs, err := new(yamlfile.Reader).Parse("f", []byte("name: a\nlabels:\n  a: 1\n  a.b: 2\nlinks:\n- group: x\n- group: y\n  as: Y\n"))
	if err != nil {
		t.Fatal(err)
	}

	for path, want := range map[string]string{
		"labels.a": "3 true", "labels.a.b": "4 true", "links[1].as": "8 true", "links.1.as": "8 true", "links[0].as": "6 false", "links[2]": "5 false", "names": "1 false",
	} {
		if got := fmt.Sprint(docs[0].LineOf(path)); got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
}

// manyKeys returns a template with n labels.
func manyKeys(n int) string {
	var b strings.Builder
	b.WriteString("labels:\n")
	for k := range n {
		fmt.Fprintf(&b, "  key%d: value\n", k)
	}
	return b.String()
}

func TestLimitsAreExact(t *testing.T) {
	for limit, text := range map[int]func(n int) string{
		yamlfile.MaxKeys:      manyKeys,
		yamlfile.MaxDocuments: func(n int) string { return strings.Repeat("--- {a: 1}\n", n) },
		yamlfile.MaxDepth:     func(n int) string { return strings.Repeat("{a: ", n) + strings.Repeat("}", n) },
		yamlfile.MaxValues:    func(n int) string { return `{"a": [` + strings.Repeat("1,", n-3) + "1]}" },
	} {
		_, errAt := read(text(limit), false)
		_, errPast := read(text(limit+1), false)
		if errAt != nil || !errors.Is(errPast, textfile.ErrTooLarge) {
			t.Errorf("at %d: %v; past it: %v", limit, errAt, errPast)
		}
	}
}

func TestAliasesAreNotCopied(t *testing.T) {
	text := "a: &a " + strings.Repeat("x", 100_000) + "\nb: [" + strings.Repeat("*a,", 20_000) + "]"

	var err error
	allocated := textfiletest.Allocated(func() { _, err = read(text, false) })
	if !errors.Is(err, textfile.ErrTooLarge) || allocated > 32<<20 {
		t.Errorf("got %v after allocating %d bytes", err, allocated)
	}
}

// The library must stop at the limit, and not build the whole tree first.
func TestDepthIsRefusedEarly(t *testing.T) {
	text := strings.Repeat("- ", 200_000)

	var err error
	allocated := textfiletest.Allocated(func() { _, err = read(text, false) })
	if !errors.Is(err, textfile.ErrTooLarge) || allocated > 4<<20 {
		t.Errorf("got %v after allocating %d bytes", err, allocated)
	}
}

func BenchmarkKeys(b *testing.B) {
	for _, n := range []int{1000, 10_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			text := manyKeys(n)
			b.ReportAllocs()
			for b.Loop() {
				if _, err := read(text, false); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// An error has a line and a remedy, and what is accepted reads back from its JSON unchanged.
func FuzzParse(f *testing.F) {
	for text := range values {
		f.Add(text)
	}
	for text := range mistakes {
		f.Add(text)
	}

	internals := regexp.MustCompile(`yaml:|jsontext|go-yaml`)
	f.Fuzz(func(t *testing.T, text string) {
		if !utf8.ValidString(text) || strings.Contains(text, "\x00") { // textfile refuses these
			return
		}

		first, hasMistake, err := readExplained(text, false)
		if err != nil {
			mistake, ok := errors.AsType[*textfile.Error](err)
			if !ok || mistake.Line < 1 || mistake.Remedy == "" || (internals.MatchString(err.Error()) && !internals.MatchString(text)) {
				t.Fatalf("%#v", err)
			}
			return
		}

		if hasMistake { // such as the duration 00, which is sent as the number 0
			return
		}

		again, err := read(first, false)
		if again != first && !errors.Is(err, textfile.ErrTooLarge) && !strings.Contains(first, "-0") { // -0.0 becomes -0, and then 0
			t.Fatalf("%s reads back as %s, %v", first, again, err)
		}
	})
}
