package durablecmd_test

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/durablecmd"
	"github.com/pacelinehq/paceline/durablekeys"
)

func readKeys(text string) (keys []durablekeys.Whole, err error) {
	err = durablecmd.ReadKeyFile(strings.NewReader(text), "keys.jsonl", func(w *durablekeys.Whole) error {
		keys = append(keys, *w)
		return nil
	})
	return keys, err
}

const anna = `{"key":"anna","values":{"a":[1],"b":"é"},"alarm":"2030-01-31T12:00:00Z"}`

func TestSpellingsOfAKeyFile(t *testing.T) {
	utf16 := "\xff\xfe"
	for _, r := range anna + "\r\n" {
		utf16 += string([]byte{byte(r), byte(r >> 8)})
	}

	for name, text := range map[string]string{
		"no last line end":        anna,
		"from Windows":            "\ufeff" + anna + "\r\n\r\n",
		"from PowerShell":         utf16,
		"a time from SQL":         strings.Replace(anna, "T12:00:00Z", " 12:00:00+00:00", 1),
		"an offset from strftime": strings.Replace(anna, "12:00:00Z", "13:00:00+0100", 1),
		"an offset from .NET":     strings.Replace(anna, "12:00:00Z", `13:00:00\u002B01:00`, 1),
		"a null value":            strings.Replace(anna, `"b":`, `"coupon":null,"b":`, 1),
		"a null field":            strings.Replace(anna, `"key":`, `"keyBase64":null,"key":`, 1),
		"an export":               durablecmd.BeginMark + anna + "\n" + fmt.Sprintf(durablecmd.EndMark, 1),
		"after an empty one":      durablecmd.BeginMark + fmt.Sprintf(durablecmd.EndMark, 0) + durablecmd.BeginMark + anna + "\n" + `{ "keys": 1, "export": "end" }`,
		"another order":           ` { "alarm" : "2030-01-31T13:00:00+01:00", "values" : { "b" : "é", "\u0061" : [1] }, "key" : "\u0061nna" }`,
		"a key in base64 form":    strings.Replace(anna, `"key":"anna"`, `"keyBase64":"YW5uYQ=="`, 1),
	} {
		keys, err := readKeys(text)
		if err != nil || len(keys) != 1 {
			t.Errorf("%s: %d keys: %v", name, len(keys), err)
			continue
		}

		if got := fmt.Sprintf("%s %s %s", keys[0].Key, keys[0].Values, keys[0].Alarm.UTC().Format(time.RFC3339)); got != `anna [{a [1]} {b "é"}] 2030-01-31T12:00:00Z` {
			t.Errorf("%s: got %s", name, got)
		}
	}
}

func TestMistakesInAKeyFile(t *testing.T) {
	for text, want := range map[string]string{
		"":                          "truncated after 0 keys",
		durablecmd.BeginMark + anna: "truncated after 1 key",
		durablecmd.BeginMark + anna + "\n" + anna[:20]:                          "keys.jsonl:3",
		durablecmd.BeginMark + anna + "\n" + durablecmd.BeginMark:               "has no end",
		durablecmd.BeginMark + anna + "\n" + fmt.Sprintf(durablecmd.EndMark, 2): "has 1 key, but the export had 2",

		anna + "\n\n" + `{"keyBase64":"YW5uYQ==","values":{"c":1}}`: `keys.jsonl:3: the key "anna" is also in line 1`,

		"[" + anna + "]":                 "not a JSON object",
		anna + anna:                      "after top-level value",
		`{"key":"a","values":{"a":NaN}}`: "invalid character 'N'",
		"null":                           "not a JSON object",

		`{"key":"a","values":{"a":1},"index":[1]}`:                 "index must be an object",
		`{"key":"a","values":{"a":1},"index":{"i":{"at":[null]}}}`: "in the index i, at has null",
		`{"key":"a","index":{"i":{"at":[1]}},"values":{"a":null}}`: "index entries but no values",

		`{"key":"a","value":{"a":1}}`:                     `"value" is unknown`,
		`{"keys":"a","values":{"a":1}}`:                   `"keys" is unknown`,
		`{"key":"a","key":"b","values":{"a":1}}`:          `"key" twice`,
		`{"values":{"a":1}}`:                              "either key or keyBase64",
		`{"key":"a","keyBase64":"YQ==","values":{"a":1}}`: "either key or keyBase64",
		`{"key":42,"values":{"a":1}}`:                     "must be a string",
		`{"key":"\ud83d","values":{"a":1}}`:               "valid Unicode",
		`{"keyBase64":"?","values":{"a":1}}`:              "in base64",
		`{"key":"","values":{"a":1}}`:                     "0 bytes",
		`{"key":"a","values":{}}`:                         "neither values nor an alarm",
		`{"key":"a","values":[1]}`:                        "must be an object",
		`{"key":"a","values":{"a":null}}`:                 "neither values nor an alarm",
		`{"key":"a","values":null,"alarm":null}`:          "neither values nor an alarm",
		`{"key":"a","values":{"a":1,"a":null}}`:           `"a" twice`,
		`{"key":"a","alarm":null,"alarm":null}`:           `"alarm" twice`,
		`{"key":"a","values":{"a":1,"\u0061":2}}`:         `"a" twice`,
		`{"key":"a","values":{"":1}}`:                     "0 bytes",
		`{"key":"a","values":{"\ud83d":1}}`:               "not valid Unicode",
		`{"key":"a","afterErasure":true}`:                 "afterErasure must be",
		`{"key":"a","alarm":60}`:                          "must be a time",
		`{"key":"a","alarm":"2030-01-31 12:00"}`:          "must be a time",
		`{"key":"a","alarm":"2999-01-31T12:00:00Z"}`:      "within ten years",
		`{"key":"a","values":{"a":"` + "\xe9" + `"}}`:     "UTF-8",
	} {
		if _, err := readKeys(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestAnExportIsImportedAsItWas(t *testing.T) {
	const odd = "\ufeff \"\\{}%\x00\x1b\x7f\r\n\u0085\u2028\ufffd😀 "
	keys := []durablekeys.Whole{
		{Key: odd, Values: []durablekeys.Value{
			{Name: "export", JSON: []byte(`{"a": [9007199254740993, 1.0e400, "\ud83d}", null]}`)},
			{Name: odd, JSON: []byte("\"\ufeff\u2028\x7f<\\u003c\"")},
		}, Index: []durablekeys.IndexEntry{
			{Index: "a", At: []byte(`[-1.5,9007199254740993]`)},
			{Index: "a", At: []byte(`["{\n}",true]`), Body: []byte(`{"n":[]}`)},
			{Index: "a-", At: []byte(`[0]`), Body: []byte(`[]`)},
		}, Indexes: []string{"a", "a-", "empty"}, AfterErasure: 17},
		{Key: "\xff\x00", Alarm: time.UnixMilli(1_900_000_000_123).UTC()},
		{Key: "lines", Values: []durablekeys.Value{{Name: "a", JSON: []byte("[1,\r\n\"\\n \"]")}}, Alarm: time.UnixMilli(0).UTC()},
	}

	file := bytes.NewBufferString(durablecmd.BeginMark)
	for _, w := range keys {
		state := &client.DurableState{Key: w.Key, Values: durablecmd.ViewValues(w.Values), AfterErasure: w.AfterErasure}
		for _, e := range w.Index {
			state.Index = append(state.Index, client.IndexEntry{Index: e.Index, At: string(e.At), JSON: string(e.Body)})
		}
		if w.Key[0] == 0xff {
			state.KeyBase64 = base64.StdEncoding.EncodeToString([]byte(w.Key))
		}
		if !w.Alarm.IsZero() {
			state.Alarm = &client.DurableAlarm{At: w.Alarm}
		}
		file.Write(durablecmd.LineOf(state, w.Indexes))
	}
	fmt.Fprintf(file, durablecmd.EndMark, len(keys))

	keys[2].Values[0].JSON = []byte(`[1,"\n "]`)
	if got, err := readKeys(file.String()); err != nil || !reflect.DeepEqual(got, keys) {
		t.Errorf("the export\n%s\nis read as %+v: %v", file, got, err)
	}
}
