package policy_test

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

func TestFormulas(t *testing.T) {
	for text, want := range map[string]string{ // the first metric is 10, the second 4, the size 0
		"a + b * 2": "18", "(a + b) * 2": "28", "a - b - 1": "5", "a / b": "2.5", "a % b": "2", "2 ** 3 ** 2": "512", "-2 ** 2": "-4",
		`metric("queue.mail-out") * 1_000`: "10000", "max(a, b, 11) + min(a, b)": "15", "ceil(a / b) + abs(-.5)": "3.5",
		"size == 0 ? a : a / size": "10", "size > 0 and a / size > 1": "0", "not size or a / size": "1", "a < b ? 1 : a > b ? 2 : 3": "2",
		"a / size": "NaN", "min(a / size, 5)": "NaN", "size / size > 1 ? 1 : 0": "NaN", "9 ** 9 ** 9": "NaN",
	} {
		f, err := policy.ParseFormula(text)
		if err != nil {
			t.Errorf("%s: %v", text, err)
		} else if got := fmt.Sprint(f.Evaluate(0, []float64{10, 4})); got != want {
			t.Errorf("%s is %s, want %s", text, got, want)
		}
	}
}

func TestRefusedFormulas(t *testing.T) {
	for text, want := range map[string]string{
		"a +": "ends unexpectedly", "(a": "ends unexpectedly", " ": "ends unexpectedly", "a b": `"b" at column 3`, `"a`: "has a syntax error",
		"sum(1..999999999)": `".."`, "repeat(a, 9)": `"repeat"`, "a.b": `"."`, "1 < a < 3": `"<" at column 7`, "abs(1, 2)": `"abs"`,
		`metric("a b")`: `"a b"`, "work + 1": "its own result", strings.Repeat("(", 2000): "1024 bytes",
		"a+b+c+d+e+f+g+h+i+j+k+l+m+n+o+p+q": "17 metrics",
	} {
		if got := policy.CheckFormula(&fsm.Policy{Metric: "work", Formula: text}); len(got) != 1 || !strings.Contains(got[0].Message, want) {
			t.Errorf("%.40s: %v, want %s", text, got, want)
		}
	}
}

func TestNoFormulaPanics(t *testing.T) {
	words := strings.Fields(`a 1 size ( ) , ? : - ** < and not in min( metric( "a" .. # ' /*`)
	rapid.Check(t, func(t *rapid.T) {
		for _, parts := range rapid.SliceOfN(rapid.SliceOfN(rapid.SampledFrom(words), 0, 7), 30, 30).Draw(t, "formulas") {
			if f, err := policy.ParseFormula(strings.Join(parts, " ")); err == nil {
				f.Evaluate(1, make([]float64, len(f.Metrics)))
			}
		}
	})
}
