package entries_test

import (
	"fmt"
	"math/big"
	"math/rand/v2"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

func TestSumsOfFields(t *testing.T) {
	for _, c := range []struct {
		bodies []string
		want   string // "" for an error
	}{
		{nil, "0"},
		{[]string{`{"n":0.1}`, `{"n":0.2}`}, "0.3"},
		{[]string{`{"n":19.99}`, `{"n":0.01}`, `{"n":8E+1}`}, "100"},
		{[]string{`{"n":9223372036854775807}`, `{"n":9223372036854775807}`, `{"n":1}`}, "18446744073709551615"},
		{[]string{`{"n":-25e-3}`, `{"n":-0}`}, "-0.025"},
		{[]string{`{"n":null}`, ``, `7`, `[{"n":1}]`, `{"m":{"n":1}}`, `{"N":1}`, `{"\u006e":2}`}, "2"},
		{[]string{`{"n":"1"}`}, ""},
		{[]string{`{"n":true}`}, ""},
		{[]string{`{"n":[1]}`}, ""},
		{[]string{`{"n":1e999999999}`}, ""},
		{[]string{`{"n":1e-99999999999999999999}`}, ""},
	} {
		var tally entries.Tally
		var err error
		for _, body := range c.bodies {
			if err == nil {
				err = tally.AddField([]byte(body), "n")
			}
		}
		if (err != nil) != (c.want == "") || (err == nil && string(tally.Sum()) != c.want) {
			t.Errorf("%q: got %s and %v, want %q", c.bodies, tally.Sum(), err, c.want)
		}
	}
}

func TestSumsAreExactHoweverTheNodesDivideThem(t *testing.T) {
	for seed := range uint64(tier.Seeds(20, 200, 5000)) {
		r := rand.New(rand.NewPCG(seed, 139))
		var nodes [3]entries.Tally
		var want big.Rat
		for range 30 {
			number := []string{fmt.Sprint(int64(r.Uint64())), fmt.Sprint(r.NormFloat64()), fmt.Sprintf("%d.5e%d", r.IntN(200)-100, r.IntN(600)-300)}[r.IntN(3)]
			term, _ := new(big.Rat).SetString(number)
			want.Add(&want, term)
			if err := nodes[r.IntN(3)].AddField([]byte(`{"n":`+number+`}`), "n"); err != nil {
				t.Fatal(err)
			}
		}

		var total entries.Tally
		for n := range nodes {
			if err := total.Merge(nodes[n].Append(nil)); err != nil {
				t.Fatal(err)
			}
		}
		if got, isNumber := new(big.Rat).SetString(string(total.Sum())); !isNumber || got.Cmp(&want) != 0 {
			t.Fatalf("seed %d: got %s, want %s", seed, total.Sum(), want.FloatString(20))
		}
	}
}
