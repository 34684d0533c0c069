package page_test

import (
	"encoding/xml"
	"regexp"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/history"
	"github.com/pacelinehq/paceline/scaling/whatif"
	"github.com/pacelinehq/paceline/scaling/whatif/page"
)

func TestDocumentsAreWellFormedAndEscaped(t *testing.T) {
	const attack = `"><script>`
	for rows, stretches := range map[string]int{"0,0\n10,0\n20,0": 1, "0,1e30\n1,": 1, "0,100\n3600,\n7200,100\n10800,900": 2} {
		series, err := history.ReadCSV(strings.NewReader("t_seconds,requests\n" + rows))
		if err != nil {
			t.Fatal(err)
		}
		basis := fsm.Basis{Policies: []*fsm.Policy{{Group: "web", Name: "load", Type: fsm.PolicyTarget, Metric: "requests", Target: 100}}}
		b, err := whatif.Backtest(t.Context(), whatif.Subject{Group: "web", Basis: basis, Series: series},
			client.BacktestRequest{With: []string{"min=2"}, Points: page.SVGPoints})
		if err != nil {
			t.Fatal(err)
		}
		b.Group, b.Metric, b.Notes, b.Runs[1].Name, b.Runs[1].Policies = attack, attack, []string{attack}, attack, []string{attack}
		for _, doc := range [][]byte{page.HTML(b, ""), page.SVG(b, attack)} {
			if err := xml.Unmarshal(doc, new(struct{})); err != nil {
				t.Error(err)
			}
			if bad := regexp.MustCompile(`<script|src=|href=|url\(|NaN|%!`).Find(doc); bad != nil {
				t.Errorf("%q: the document has %s", rows, bad)
			}
			paths := regexp.MustCompile(`class="supply" d="[^"]*`).FindAllString(string(doc), -1)
			if last := paths[len(paths)-1]; strings.Count(last, "M") != stretches {
				t.Errorf("%s does not have %d parts", last, stretches)
			}
		}
	}
}
