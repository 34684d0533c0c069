package turnjson_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
)

// A failed lookup leaves a field out, or makes it null. An empty want means that the reply is valid.
func TestAnOmissionNeitherAcceptsNorSelectsAll(t *testing.T) {
	const namesNothing, zeroRead = "a read that names nothing", `"read": {"names": null, "prefix": null, "index": null, "limit": 0}`
	for text, want := range map[string]string{
		`null`:                            "a handler that returns nothing",
		`{"read": {}}`:                    namesNothing,
		`{"read": []}`:                    namesNothing,
		`{"read": null}`:                  namesNothing,
		`{"read": {"names": null}}`:       namesNothing,
		`{"read": {"prefix": null}}`:      namesNothing,
		`{"read": {"index": null}}`:       namesNothing,
		`{"status": 0, ` + zeroRead + `}`: namesNothing,

		`{"read": {"prefix": null, "limit": 5}}`:                       "prefix is null",
		`{"read": {"index": null, "limit": 5}}`:                        "index is null",
		`{"read": {"index": "i", "prefix": null}}`:                     "prefix is null",
		`{"read": {"index": "i", "Prefix": null, "count": true}}`:      "prefix is null",
		`{"read": {"index": "i", "from": null, "before": [9]}}`:        "from is null",
		`{"read": {"index": "i", "prefix": ["ann"], "before": null }}`: "before is null",

		`{}`:                                "",
		`[]`:                                "",
		`{"body": null}`:                    "",
		`{"status": 0, "read": null}`:       "",
		`{"status": 200, ` + zeroRead + `}`: "",
		`{"values": {"a": 1}, "read": {}}`:  "",
		`{"read": {"index": "i", "after": null}}`:                   "",
		`{"read": {"index": "i", "prefix": []}}`:                    "",
		`{"read": {"names": null, "reverse": true}}`:                "",
		`{"read": {"names": ["a"], "prefix": null}}`:                "",
		`{"read": {"names": null, "prefix": "", "limit": 5}}`:       "",
		`{"read": {"prefix": "f/", "after": null, "before": null}}`: "",
	} {
		r, err := parse(text)
		if err == nil {
			err = r.Fit(&entries.View{}, false)
		}
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}

	if _, err := turnjson.ParseTaskReply([]byte(`{"result": 1, `+zeroRead+`}`), time.Time{}); err != nil {
		t.Errorf("the result of a task in a typed language: %v", err)
	}
}
