package job_test

import (
	"encoding/json"
	"fmt"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/job"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

func entries(values ...string) (list []*store.Entry) {
	for i, v := range values {
		list = append(list, &store.Entry{Key: fmt.Sprint("k", i), Value: v})
	}
	return list
}

func TestCompute(t *testing.T) {
	orders := entries(
		`{"total":1.1,"to":{"country":"de"},"items":[{"price":5}]}`, `{"total":2.2,"to":{"country":"de"},"items":[]}`,
		`{"total":-3,"to":{"country":"fr"},"items":[{"price":7},{"price":8}],"a/b~c":1}`, `{"total":"4","to":{"country":null}}`, `{"total":`, "x\xff")
	numbers := entries("0.1", "0.2", " 3 ", `"four"`)
	for _, c := range []struct {
		spec    job.Spec
		values  []*store.Entry
		want    string
		skipped int
		why     string
	}{
		{job.Spec{Reduce: "count"}, orders, `6`, 0, ""},
		{job.Spec{Reduce: "count", By: "/to/country"}, orders, `{"de":2,"fr":1}`, 3, "k3: /to/country is null"},
		{job.Spec{Reduce: "count", Value: "/items/0"}, orders, `2`, 4, "k1: it has no /items/0"},
		{job.Spec{Reduce: "count", Value: "/a~1b~0c"}, orders, `1`, 5, "k0: it has no /a~1b~0c"},
		{job.Spec{Reduce: "sum", Value: "/total"}, orders, `0.3`, 3, "k3: /total is a string, not a number"},
		{job.Spec{Reduce: "sum", Value: "/total", By: "/to/country"}, orders, `{"de":3.3,"fr":-3}`, 3, "k3: /total is a string, not a number"},
		{job.Spec{Reduce: "sum", Value: "/items/1/price"}, orders, `8`, 5, "k0: it has no /items/1/price"},
		{job.Spec{Reduce: "sum", Value: "/items/01/price"}, orders, `0`, 6, "k0: it has no /items/01/price"},
		{job.Spec{Reduce: "min", Value: "/total", By: "/to/country"}, orders, `{"de":1.1,"fr":-3}`, 3, "k3: /total is a string, not a number"},
		{job.Spec{Reduce: "max", Value: "/total"}, orders, `2.2`, 3, "k3: /total is a string, not a number"},
		{job.Spec{Reduce: "count", Value: "/to/country"}, orders, `4`, 2, "k4: it is not JSON"},
		{job.Spec{Reduce: "sum", Value: "/a/b"}, entries(`{"a":"{\"b\":980}"}`), `0`, 1, "k0: /a is a string, not an object"},
		{job.Spec{Reduce: "count", By: "/a/b"}, entries(`{"a":[{"b":1}]}`), `{}`, 1, "k0: /a is a list, not an object"},
		{job.Spec{Reduce: "sum", Value: "/a/b"}, entries(`{"a":null}`), `0`, 1, "k0: it has no /a/b"},
		{job.Spec{Reduce: "sum"}, numbers, `3.3`, 1, "k3: the value is a string, not a number"},
		{job.Spec{Reduce: "avg"}, numbers, `1.1`, 1, "k3: the value is a string, not a number"},
		{job.Spec{Reduce: "top", Limit: 2}, numbers, `[{"key":"k2","value":3},{"key":"k1","value":0.2}]`, 1, "k3: the value is a string, not a number"},
		{job.Spec{Reduce: "sum"}, nil, `0`, 0, ""},
		{job.Spec{Reduce: "avg"}, nil, `null`, 0, ""},
		{job.Spec{Reduce: "top"}, nil, `[]`, 0, ""},
		{job.Spec{Reduce: "sum", By: "/x"}, nil, `{}`, 0, ""},
		{job.Spec{Reduce: "sum"}, entries("1.7e308", "1.7e308"), `3.4e+308`, 0, ""},
	} {
		c.spec.SkipInvalid = true
		r, err := job.Compute(c.spec, c.values)
		if err != nil {
			t.Errorf("%+v: %v", c.spec, err)
			continue
		}
		got, err := json.Marshal(r.Value)
		why := ""
		if r.Skipped > 0 {
			why = r.Example + ": " + r.Why
		}
		if err != nil || string(got) != c.want || r.Skipped != c.skipped || why != c.why {
			t.Errorf("%+v: %s, %d skipped, %s (%v); want %s, %d, %s", c.spec, got, r.Skipped, why, err, c.want, c.skipped, c.why)
		}
	}
}

func TestAValueOfTheWrongTypeFailsTheJob(t *testing.T) {
	for value, want := range map[string]string{
		`{"total":"980","to":"de"}`:                            "/total is a string, not a number",
		`{"total":true,"to":"de"}`:                             "/total is a boolean, not a number",
		`{"total":[1],"to":"de"}`:                              "/total is a list, not a number",
		`{"total":1e999,"to":"de"}`:                            "/total is too large",
		`{"total":1,"to":{}}`:                                  "/to is an object, not a string",
		`{"total":1,"to":"\ud800"}`:                            "/to is not valid UTF-8",
		`{"total":1,"to":"` + strings.Repeat("x", 5000) + `"}`: "/to is longer than",
		`{"total":`:                "it is not JSON",
		`"{\"total\":980}"`:        "the value is a string, not an object",
		`980`:                      "",
		`"alice"`:                  "",
		`null`:                     "",
		`{"to":"de"}`:              "",
		`{"total":null,"to":"de"}`: "",
		`{"total":1}`:              "",
		`{"total":1,"to":null}`:    "",
	} {
		spec := job.Spec{Reduce: "sum", Value: "/total", By: "/to"}
		values := entries(`{"total":20,"to":"de"}`, value)
		if want != "" {
			if _, err := job.Compute(spec, values); fsm.KindOf(err) != fsm.Invalid || !strings.HasPrefix(err.Error(), `key "k1": `+want) {
				t.Errorf("%.40s: %v; want %s", value, err, want)
			}
			spec.SkipInvalid = true
		}

		if r, err := job.Compute(spec, values); err != nil || r.Skipped != 1 || !reflect.DeepEqual(r.Value, map[string]any{"de": 20.0}) {
			t.Errorf("%.40s is not skipped: %+v, %v", value, r, err)
		}
	}
}

// The order in which values and parts come changes nothing, and a sum is that of the decimals.
func TestPartsMergeInAnyOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := job.Spec{Value: "/v", Reduce: rapid.SampledFrom([]string{"count", "sum", "min", "max", "avg", "top"}).Draw(t, "reduce"), Limit: 3, SkipInvalid: true}
		if rapid.Bool().Draw(t, "by") {
			s.By = "/by"
		}
		texts := rapid.SliceOfN(rapid.StringMatching(`-?[1-9][0-9]{0,9}(\.[0-9]{1,4})?(e-?[0-9]{1,2})?`), 1, 40).Draw(t, "values")
		var list []*store.Entry
		exact := new(big.Rat)
		for i, v := range texts {
			list = append(list, &store.Entry{Key: fmt.Sprint(i), Value: fmt.Sprintf(`{"by":%d,"v":%s}`, i%3, v)})
			r, _ := new(big.Rat).SetString(v)
			exact.Add(exact, r)
		}
		list = append(list, entries("x", "{}")...)
		want, err := job.Compute(s, list)
		if err != nil {
			t.Fatal(err)
		}
		if total, _ := exact.Float64(); s.Reduce == "sum" && s.By == "" && want.Value != total {
			t.Errorf("the sum of %v is %v, not %v", texts, total, want.Value)
		}
		var parts [][]*store.Entry
		for some := range slices.Chunk(rapid.Permutation(list).Draw(t, "order"), rapid.IntRange(1, 9).Draw(t, "size")) {
			parts = append(parts, some)
		}
		if got, err := job.Compute(s, parts...); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v, %v; in order it was %+v", got, err, want)
		}
	})
}

func TestTooManyGroups(t *testing.T) {
	var list []*store.Entry
	for i := range 10_001 {
		list = append(list, &store.Entry{Key: fmt.Sprint(i), Value: fmt.Sprintf(`{"by":%d}`, i)})
	}
	if _, err := job.Compute(job.Spec{Reduce: "count", By: "/by"}, list[1:]); err != nil {
		t.Error(err)
	}
	if _, err := job.Compute(job.Spec{Reduce: "count", By: "/by"}, list[:5000], list[5000:]); fsm.KindOf(err) != fsm.TooLarge {
		t.Error(err)
	}
}

func TestValidate(t *testing.T) {
	for want, s := range map[string]job.Spec{
		"":                            {Reduce: "sum", Value: "/total", By: "/country"},
		"reduce must be one of":       {Reduce: "collect"},
		"map.value is":                {Reduce: "sum", Value: "total"},
		"map.by is":                   {Reduce: "sum", By: "/a~2"},
		"limit applies only to top":   {Reduce: "sum", Limit: 3},
		"limit must be":               {Reduce: "top", Limit: 5000},
		"map.path needs a group":      {Reduce: "sum", Path: "/x"},
		"parallel needs a group":      {Reduce: "sum", Parallel: 3},
		"timeout must be at most 1h":  {Reduce: "sum", Timeout: 1 << 60},
		"map.value must be omitted":   {Reduce: "sum", Group: "web", Path: "/x", Value: "/total"},
		"map.path must begin":         {Reduce: "sum", Group: "web"},
		"when a group computes":       {Reduce: "avg", Group: "web", Path: "/x"},
		"skipInvalid must be omitted": {Reduce: "sum", Group: "web", Path: "/x", SkipInvalid: true},
		"parallel must be":            {Reduce: "sum", Group: "web", Path: "/x", Parallel: 33},
	} {
		err := s.Validate()
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%+v: %v; want %q", s, err, want)
		}
	}
}
