package output_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli/output"
)

func TestAViewInEachFormat(t *testing.T) {
	type item struct{ Name, Note string }
	name := func(i *item) string { return i.Name }
	v := output.NewView([]output.Column[item]{
		{Title: "NAME", Cell: name},
		{Title: "WIDE", Wide: true, Cell: name},
		{Title: "NEVER", When: func() bool { return false }, Cell: name},
		{Title: "UNUSED", IsOptional: true, Cell: func(*item) string { return "" }},
		{Title: "NOTE", IsOptional: true, Cell: func(i *item) string { return i.Note }},
		{Title: "LIST", IsList: true, Cell: func(i *item) string { return output.ListCell(strings.Fields(i.Note)) }},
	})
	v.Document = func(i *item) any { return i.Name }
	items := []item{{"a", ""}, {"b", "x\ny"}}

	for format, want := range map[string]string{
		"table": "NAME   NOTE   LIST\na      -      -\nb      x\\ny   x\n              y\n",
		"wide":  "NAME   WIDE   NOTE   LIST\na      a      -      -\nb      b      x\\ny   x\n                     y\n",
		"name":  "a\nb\n",
		"jsonl": "\"a\"\n\"b\"\n",
		"json":  "{\n  \"items\": [\n    \"a\",\n    \"b\"\n  ]\n}\n",
	} {
		var got strings.Builder
		if err := output.WriteList(&output.Printer{Format: format}, &got, v, items, ""); err != nil || got.String() != want {
			t.Errorf("-o %s: got %q and %v, want %q", format, got.String(), err, want)
		}
	}
}
