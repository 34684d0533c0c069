package turnjson_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
)

func TestReadOfAnIndexIgnoresZeroValues(t *testing.T) {
	const zeros = `"names": null, "key": "", "group": "", "body": null, "questions": [], "from": [], "before": "", "after": null, "limit": 0, "count": false`
	for members, want := range map[string]durablekeys.IndexQuery{
		`"index": "i", "prefix": "", "reverse": false, "sum": ""`: {Index: "i"},
		`"index": "i", "prefix": [""], "reverse": true`:           {Index: "i", Prefix: []byte(`[""]`), IsReverse: true},
		`"index": "i", "sum": "price"`:                            {Index: "i", IsCount: true, Sum: "price"},
	} {
		reply, err := turnjson.ParseReply([]byte(`{"read": {`+members+`, `+zeros+`}}`), 0)
		if err != nil || reply.Read == nil || !reflect.DeepEqual(reply.Read.Index, &want) {
			t.Errorf("%s: got %+v and %v", members, reply, err)
		}
	}
}

// None of these may select the whole index, or the key's values.
func TestReadOfAnIndexIsRefused(t *testing.T) {
	for members, want := range map[string]string{
		`"index": ""`:                                     "needs the name of an index",
		`"index": "", "count": true`:                      "needs the name of an index",
		`"index": null, "prefix": ["ann"]`:                "needs the name of an index",
		`"from": "items/1"`:                               "needs the name of an index",
		`"index": "by user"`:                              "is not the name of an index",
		`"index": {"i": null}`:                            "index must be a string",
		`"index": "i", "prefix": "ann"`:                   "prefix must be a list",
		`"index": "i", "prefix": 0`:                       "prefix must be a list",
		`"index": "i", "prefix": false`:                   "prefix must be a list",
		`"index": "i", "prefix": [null]`:                  "prefix has null as element 1",
		`"index": "i", "before": ["a", {}]`:               "before has an object as element 2",
		`"index": "i", "prefix": ["a"], "from": [17]`:     "from must begin with the elements of prefix",
		`"index": "i", "prefix": ["a"], "before": ["ab"]`: "before must begin with the elements of prefix",
		`"index": "i", "limit": 1001`:                     "limit must be a whole number up to 1000",
		`"index": "i", "reverse": "yes"`:                  "reverse must be true or false",
		`"index": "i", "after": ["a"]`:                    "after must be a string",
		`"index": "i", "count": true, "limit": 5`:         "has no pages",
		`"index": "i", "sum": true`:                       "sum must be a string",
		`"index": "i", "names": ["a"]`:                    "cannot have names",
		`"index": "i", "group": "other"`:                  "group",
		`"names": ["a"], "reverse": true`:                 "cannot combine names",
	} {
		if _, err := turnjson.ParseReply([]byte(`{"read": {`+members+`}}`), 0); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", members, err, want)
		}
	}
}
