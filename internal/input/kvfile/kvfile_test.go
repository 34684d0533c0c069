package kvfile_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/input/kvfile"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/textfile/textfiletest"
)

// read returns the entries as "key=value;".
func read(in io.Reader) (string, error) {
	var all strings.Builder
	for r := kvfile.NewReader(in, "f"); ; {
		e, err := r.Next()
		if errors.Is(err, io.EOF) {
			return all.String(), nil
		}
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&all, "%s=%s;", e.Key, e.Value)
	}
}

var valid = map[string]string{
	`{"key":"a","keyBase64":null,"value":"x","base64":null}`:          "a=x;",
	`{"key":null,"keyBase64":"/w==","value":null,"base64":"eA=="}`:    "\xff=x;",
	`{"key":"}","value":"{}` + "\ufeff" + `}"}`:                       "}={}\ufeff};",
	`{"key":"a","value":"1","expiresAt":"2040-01-02 03:04:05+01:00"}`: "a=1;",
	`{"key":"a","value":""}{"Key":"b","VALUE":"2"}`:                   "a=;b=2;",
	"{\n \"key\": \"a\",\n \"revision\": 7\n}\n\n":                    "a=;",
	`{"export":"begin"} {"key":"a"} {"export":"end","keys":1}`:        "a=;",
	`{"key":"a","base64":"eA=="}{"key":"dir/","base64":""}`:           "a=x;dir/=;",
	`{"export":"begin"} {"export":"end"}`:                             "",
	`{"key":"","keyBase64":"/w==","base64":"AP8="}`:                   "\xff=\x00\xff;",
	`{"key":"\ud83d\ude00","value":"\\ud83d\r\n\ufffd"}`:              "😀=\\ud83d\r\n\ufffd;",
	`{"key":"a","value":"1"}` + "\n\ufeff" + `{"key":"b","value":""}`: "a=1;b=;",
}

var invalid = map[string]string{
	`{"key":"k","text":"x"}`:                            `unknown field "text"`,
	`{"key":"k","value":"x","ttl":30}`:                  `unknown field "ttl"`,
	`{"key":"k","value":null}`:                          `"value" is null`,
	`{"key":"k","base64":null,"revision":7}`:            `"value" is null`,
	`{"key":"k","value":null,"value":"x"}`:              `the field "value" appears twice`,
	`{"key":null,"value":"x"}`:                          "the object has no key",
	`{"key":"k"}`:                                       "the object has no value",
	`{"value":"x"}`:                                     "the object has no key",
	`{"key":"k","value":"x","Value":"y"}`:               `the field "Value" appears twice`,
	`{"key":"k","value":"x","base64":"eA=="}`:           "the object has both",
	`{"key":"k","base64":"x"}`:                          `"base64" is not valid base64`,
	`{"key":"k","value":{"a":1}}`:                       `"value" is not a string`,
	`{"key":"k","value":"x","expiresAt":"2030-01-01"}`:  `"expiresAt" is not a time`,
	`{"key":"k","value":"x","expiresAt":1830000000000}`: `"expiresAt" is not a time with a zone; write it as "2030-01-31T12:00:00Z"`,
	`{"key":"k\ud83d","value":"x"}`:                     "the object is not valid JSON: invalid surrogate pair",
	`{"key":"k","value":"\ude00\ud83d"}`:                "the object is not valid JSON: invalid surrogate pair",
	`{"key":"k","value":"C:\data"}`:                     "the object is not valid JSON: invalid escape sequence",
	`{"key":"k","value":"x}`:                            `the object is not valid JSON: invalid character '\n' in string`,
	`{"key":"k","value":"x",}`:                          "the object is not valid JSON: invalid character ','",
	`{"key":"k","value":"x","value":"y"}`:               `the field "value" appears twice`,
	`{"key":"k","revision":1.5}`:                        `"revision" is not a whole number`,
	`{"key":"k","revision":"1"}`:                        `"revision" is not a whole number`,
	`[{"key":"k","value":"x"}]`:                         "the input is a JSON array",
	`{"key":"k","flags":0,"value":"eA=="}`:              `unknown field "flags"; for a file of "consul kv export"`,
	`[{"key":"k","value":"eA=="}]`:                      `the input is a JSON array; convert it to one object per line with: jq -c '.[]'; for a file of "consul kv export"`,
	"k,x":                                               "the line is not a JSON object",
	"{\"key\":\"m\xfcller\",\"value\":\"x\"}":           "the text is not UTF-8",
}

func TestValidInput(t *testing.T) {
	for in, want := range valid {
		if got, err := read(strings.NewReader(in)); err != nil || got != want {
			t.Errorf("%s: got %q, %v; want %q", in, got, err, want)
		}
	}
}

func TestMistakesNameTheirLine(t *testing.T) {
	for in, want := range invalid {
		_, err := read(strings.NewReader(`{"key":"a","value":"1"}` + "\n\n" + in + "\n"))
		if err == nil || !strings.HasPrefix(err.Error(), "f:3: "+want) {
			t.Errorf("%s: got %v, want %s", in, err, want)
		}
	}
}

func TestEntriesNameTheLineOnWhichTheyBegin(t *testing.T) {
	const in = "\n{\"key\":\"a\",\n\"value\":\"}\"\n} {\"key\":\"b\",\"value\":\"\"}\r\n\ufeff\n{\"key\":\"c\",\"value\":\"\"}"
	r := kvfile.NewReader(strings.NewReader(in), "f")
	for _, want := range []int{2, 4, 6} {
		if e, err := r.Next(); err != nil || e.Line != want {
			t.Errorf("got line %d, %v; want %d", e.Line, err, want)
		}
	}
}

func TestAnExportThatIsCutAnywhereIsIncomplete(t *testing.T) {
	const in = `{"export":"begin"}` + "\n" + `{"key":"\ud83d\ude00","value":"}\n","revision":12}` + "\n" + `{"export":"end","keys":1}`
	for size := range len(in) {
		if _, err := read(strings.NewReader(in[:size])); !errors.Is(err, kvfile.ErrIncomplete) {
			t.Errorf("%q: %v", in[:size], err)
		}
	}
}

func TestEveryFormGivesTheSameEntries(t *testing.T) {
	words := []string{"plain", "Köln", "😀", "two\r\nlines", `"\`, "\ufeff", "\x00"}
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		var text, want strings.Builder
		for n := range 1 + random.IntN(6) {
			key, value := fmt.Sprint(words[random.IntN(len(words))], n), words[random.IntN(len(words))]
			line, _ := json.Marshal(map[string]string{"key": key, "value": value})
			fmt.Fprintf(&text, "%s%s", line, strings.Repeat("\n", 1+random.IntN(2)))
			fmt.Fprintf(&want, "%s=%s;", key, value)
		}

		for _, form := range textfiletest.Forms(text.String()) {
			if got, err := read(bytes.NewReader(form.Data)); err != nil || got != want.String() {
				t.Fatalf("seed %d, %s: got %q, %v; want %q", seed, form.Name, got, err, &want)
			}
		}

		data, line := textfiletest.Latin1(text.String())
		if _, err := read(bytes.NewReader(data)); line > 0 && !strings.HasPrefix(fmt.Sprint(err), fmt.Sprintf("f:%d: the text is not UTF-8", line)) {
			t.Fatalf("seed %d, Latin-1 in line %d: %v", seed, line, err)
		}
	}
}

func TestAnEndlessLineIsRefused(t *testing.T) {
	for _, source := range []*textfiletest.Endless{{Head: `{"key":"a","value":"`, Body: strings.Repeat("x", 1000)}, {Body: strings.Repeat(" ", 1000)}} {
		var err error
		allocated := textfiletest.Allocated(func() { _, err = read(source) })
		if !errors.Is(err, textfile.ErrTooLarge) || source.Count > kvfile.MaxObject+128<<10 || allocated > 8*kvfile.MaxObject {
			t.Errorf("read %d bytes and allocated %d: %v", source.Count, allocated, err)
		}
	}
}

func TestTheLargestValueFitsWhenEscaped(t *testing.T) {
	line := `{"key":"a","value":"` + strings.Repeat(`\u0001`, kvfile.MaxValue)
	if _, err := read(strings.NewReader(line + `"}`)); err != nil {
		t.Error(err)
	}
	if _, err := read(strings.NewReader(line + `x"}`)); err == nil || !strings.Contains(err.Error(), "limit of 1 MiB") {
		t.Errorf("one byte more: %v", err)
	}
}

func TestGrowthIsLinear(t *testing.T) {
	cost := func(keys int) uint64 {
		text := strings.Repeat(`{"key":"a","value":"1"}`+"\n", keys)
		return textfiletest.Allocated(func() { _, _ = read(strings.NewReader(text)) })
	}
	if usual, large := cost(10_000), cost(100_000); large > 12*usual {
		t.Errorf("allocated %d bytes for 10,000 keys, and %d for 100,000", usual, large)
	}
}

func FuzzReader(f *testing.F) {
	for _, table := range []map[string]string{valid, invalid} {
		for in := range table {
			f.Add(in)
		}
	}

	f.Fuzz(func(t *testing.T, in string) {
		e, err := kvfile.NewReader(strings.NewReader(in), "f").Next()
		if _, is := errors.AsType[*textfile.Error](err); err != nil && !is && !errors.Is(err, io.EOF) {
			t.Fatalf("an error that names no file: %v", err)
		}

		var same struct{ Key, Value, KeyBase64, Base64, Export string }
		if err != nil || json.Unmarshal([]byte(in), &same) != nil || same.KeyBase64+same.Base64+same.Export != "" {
			return
		}
		if e.Key != same.Key || string(e.Value) != same.Value {
			t.Fatalf("got %q=%q, but encoding/json reads %q=%q", e.Key, e.Value, same.Key, same.Value)
		}
	})
}

func TestEachFormOfAnOffsetIsRead(t *testing.T) {
	want := time.Date(2030, 1, 31, 11, 0, 0, 5e8, time.UTC)
	for _, expiry := range []string{
		"2030-01-31T11:00:00.5Z", "2030-01-31T12:00:00.5+01:00", "2030-01-31T12:00:00.500+0100", "2030-01-31 12:00:00.5+01", "2030-01-31T07:30:00.5-0330",
	} {
		e, err := kvfile.NewReader(strings.NewReader(`{"key":"k","value":"x","expiresAt":"`+expiry+`"}`), "f").Next()
		if err != nil || !e.ExpiresAt.Equal(want) {
			t.Errorf("%s: got %v, %v", expiry, e.ExpiresAt, err)
		}
	}
}
