package turnjson_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
)

func TestAnIndexThatIsNotSetChangesNothing(t *testing.T) {
	for _, index := range []string{"null", "{}", "[]"} {
		r, err := turnjson.ParseReply([]byte(`{"index": `+index+`}`), 0)
		if err != nil || !r.IsEmpty() {
			t.Errorf("%s: %+v, %v", index, r, err)
		}
	}
}

func TestInvalidIndexes(t *testing.T) {
	var names []string
	for n := range durablekeys.MaxIndexEntries + 1 {
		names = append(names, fmt.Sprintf(`"i%d": null`, n))
	}

	for index, want := range map[string]string{
		`"secret"`:                           "index must be an object",
		`{"by user": null}`:                  `"by user" is not the name of an index`,
		`{"": null}`:                         "is not the name of an index",
		`{"a": null, "a": null}`:             "the name a twice",
		`{"a": "secret"}`:                    "in the index a, an entry must be an object",
		`{"a": ["secret", 17]}`:              "in the index a, an entry must be an object",
		`{"a": [null]}`:                      "in the index a, an entry must be an object",
		`{"a": {"key": "secret"}}`:           `in the index a, an entry has the unknown field "key"; it may have at, body`,
		`{"a": {"body": "secret"}}`:          "in the index a, an entry needs at",
		`{"a": {"at": []}}`:                  "in the index a, an entry needs at",
		`{"a": {"at": "secret"}}`:            "in the index a, at must be a list",
		`{"a": {"at": ["secret", null]}}`:    "in the index a, at has null as element 2",
		"{" + strings.Join(names, ",") + "}": "more than 250 names",

		`{"a": [{"at": ["secret"], "body": 1}, {"at": ["secret"]}]}`:                              "the same at and different bodies",
		`{"a": {"at": [1], "body": "` + strings.Repeat("x", durablekeys.MaxIndexBody-1) + `"}}`:   "a body has 1025 bytes; at most 1024",
		`{"a": [` + strings.Repeat(`{"at": [1]},`, durablekeys.MaxIndexEntries) + `{"at": [1]}]}`: "more than 250 entries",
	} {
		_, err := turnjson.ParseReply([]byte(`{"index": `+index+`}`), 0)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%.60s: %v, want %q", index, err, want)
		}
	}
}

func TestTheLimitOfABodyIgnoresItsSpelling(t *testing.T) {
	body := strings.Repeat(`\u00e9`, durablekeys.MaxIndexBody/2-1)
	if _, err := turnjson.ParseReply([]byte(`{"index": {"a": {"at": [1], "body": "`+body+`"}}}`), 0); err != nil {
		t.Error(err)
	}
}

func TestAnIndexIsNeverDroppedInSilence(t *testing.T) {
	const index = `"index": {"a": {"at": [1]}}`
	r, err := turnjson.ParseReply([]byte(`{"status": 401, `+index+`}`), 0)
	if err != nil {
		t.Fatal(err)
	}

	_, readErr := turnjson.ParseReply([]byte(`{"read": {"prefix": "a"}, `+index+`}`), 0)
	_, taskErr := turnjson.ParseTaskReply([]byte(`{"result": 1, `+index+`}`), time.Time{})
	for want, err := range map[string]error{
		"read together with other fields": readErr,
		"a task cannot":                   taskErr,
		"a GET or HEAD cannot change":     r.Fit(&entries.View{}, true),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if r.OnlyAsksAgain(&entries.View{}) {
		t.Error("a 401 with an entry would not be committed")
	}
}
