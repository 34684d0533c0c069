package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v4"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/text/format"
)

var outputs = []string{"table", "wide", "json", "yaml", "jsonl", "name"}

func (a *app) checkOutput() error {
	if slices.Contains(outputs, a.output) {
		return nil
	}
	return usagef("--output must be one of %s, not %q", strings.Join(outputs, ", "), a.output)
}

// human reports whether the output is one for people.
func (a *app) human() bool { return a.output == "table" || a.output == "wide" }

// column is one column of a table.
type column[T any] struct {
	title string
	wide  bool // only with -o wide
	cell  func(*T) string
	// isList says that cell returns several lines, from [listCell].
	isList bool
	// when says whether the table has the column; nil for always.
	when func() bool
}

func (c column[T]) text(item *T) string {
	if c.isList {
		return clean(c.cell(item))
	}
	return cleanField(c.cell(item))
}

// listCell puts each text on a line of its own.
func listCell(texts []string) string {
	lines := make([]string, len(texts))
	for k, text := range texts {
		lines[k] = cleanField(text)
	}
	return dash(strings.Join(lines, "\n"))
}

// view says how a noun is shown.
type view[T any] struct {
	columns []column[T]
	name    func(*T) string
	// document is what formats for programs show; nil for the noun itself.
	document func(*T) any
}

func (v view[T]) documentOf(item *T) any {
	if v.document == nil {
		return item
	}
	return v.document(item)
}

// showList writes a listing in the asked format.
func showList[T any](a *app, w io.Writer, v view[T], items []T, next string) error {
	if err := showPage(a, w, v, items, next); err != nil {
		return err
	}
	if next != "" {
		_, _ = printf(a.Err, "more results available: --cursor %s, or --all\n", next)
	}
	return nil
}

func showPage[T any](a *app, w io.Writer, v view[T], items []T, next string) error {
	switch a.output {
	case "json", "yaml":
		list := client.List[any]{Items: make([]any, len(items)), Next: next}
		for i := range items {
			list.Items[i] = v.documentOf(&items[i])
		}
		return a.encode(w, list)
	}
	return showRows(a, w, v, items)
}

// showOne writes one noun in the asked format.
func showOne[T any](a *app, w io.Writer, v view[T], item *T) error {
	if a.output == "json" || a.output == "yaml" {
		return a.encode(w, v.documentOf(item))
	}
	return showRows(a, w, v, []T{*item})
}

func showRows[T any](a *app, w io.Writer, v view[T], items []T) error {
	switch a.output {
	case "jsonl":
		for i := range items {
			if err := json.NewEncoder(w).Encode(v.documentOf(&items[i])); err != nil {
				return err
			}
		}
		return nil
	case "name":
		for i := range items {
			name := v.name(&items[i])
			if terminal(a.Out) {
				name = cleanField(name)
			}
			if _, err := fmt.Fprintln(w, name); err != nil {
				return err
			}
		}
		return nil
	}
	return showTable(a, w, v, items)
}

func showTable[T any](a *app, w io.Writer, v view[T], items []T) error {
	t := table.NewWriter()
	t.SetStyle(table.Style{Box: table.BoxStyle{PaddingRight: "   "}})
	t.SuppressTrailingSpaces()
	var head table.Row
	var cols []column[T]
	for _, c := range v.columns {
		if c.when != nil && !c.when() {
			continue
		}
		if !c.wide || a.output == "wide" {
			head, cols = append(head, c.title), append(cols, c)
		}
	}
	t.AppendHeader(head)
	for i := range items {
		row := make(table.Row, len(cols))
		for k, c := range cols {
			row[k] = a.paint(c.text(&items[i]))
		}
		t.AppendRow(row)
	}
	_, err := fmt.Fprintln(w, t.Render())
	return err
}

// encode writes a value as JSON or YAML.
func (a *app) encode(w io.Writer, v any) error {
	raw, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return a.encodeRaw(w, raw)
}

// encodeStreamed writes one value of a stream: a line of JSON, or a document of YAML.
func (a *app) encodeStreamed(w io.Writer, v any) error {
	if a.output != "yaml" {
		return json.NewEncoder(w).Encode(v)
	}

	if _, err := io.WriteString(w, "---\n"); err != nil {
		return err
	}
	return a.encode(w, v)
}

// Encode writes the result of a command that [New] has not made, if --output names a format for programs.
// JSON is on one line.
func Encode(cmd *cobra.Command, result any) (isWritten bool, err error) {
	a := &app{output: cmd.Flag("output").Value.String()}
	if !a.forPrograms() {
		return false, nil
	}
	return true, a.encodeStreamed(cmd.OutOrStdout(), result)
}

func (a *app) encodeRaw(w io.Writer, raw []byte) error {
	var out bytes.Buffer
	if a.output == "yaml" {
		b, err := toYAML(raw)
		if err != nil {
			return err
		}
		out.Write(b)
	} else {
		if err := json.Indent(&out, raw, "", "  "); err != nil {
			return err
		}
		out.WriteByte('\n')
	}
	_, err := w.Write(out.Bytes())
	return err
}

var (
	// notInYAML matches the characters that JSON may leave unescaped and YAML may not.
	notInYAML = regexp.MustCompile(`[\x{7f}-\x{9f}\x{feff}\x{fffe}\x{ffff}]`)
	// needsQuotes matches texts that the library would not read back from the style that it chooses.
	needsQuotes = regexp.MustCompile(`^\s|^<<$|[\x{85}\x{2028}\x{2029}]`)
)

// typedInYAML11 matches texts that a reader of YAML 1.1, such as PyYAML, takes for another type.
var typedInYAML11 = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?i)^(` + strings.Join([]string{
		`y|n|yes|no|on|off|true|false|null|~|=`,
		`[-+]?(0b[01_]+|0x[\da-f_]+|\.inf|\.nan)`,
		`[-+]?(\d[\d_]*(:[0-5]?\d)*(\.[\d_]*)?|\.[\d_]+)(e[-+]\d+)?`, // also octal, and base 60
		`\d{4}-\d\d?-\d\d?((t|\s+)\d\d?:\d\d:\d\d.*)?`,
	}, "|") + `)$`)
})

// toYAML keeps the order of the fields: JSON is YAML, in another style.
func toYAML(raw []byte) ([]byte, error) {
	raw = notInYAML.ReplaceAllFunc(raw, func(b []byte) []byte { return fmt.Appendf(nil, `\u%04x`, bytes.Runes(b)[0]) })
	var doc yaml.Node
	if err := yaml.Unmarshal(raw, &doc); err != nil {
		return nil, err
	}
	block(&doc)
	return yaml.Marshal(&doc)
}

func block(n *yaml.Node) {
	if !needsQuotes.MatchString(n.Value) && !typedInYAML11().MatchString(n.Value) {
		n.Style = 0
	}
	for _, child := range n.Content {
		block(child)
	}
}

// colours of the words that matter.
var colours = map[string]string{
	"running": "32", "healthy": "32", "ready": "32", "alive": "32", "leader": "36",
	"failed": "31", "lost": "31", "unhealthy": "31", "down": "31", "down (drained)": "31", "dead": "31", "missing": "31", "node down": "31",
	"draining": "33", "stopping": "33", "starting": "33", "planned": "33", "suspect": "33",
}

func (a *app) paint(s string) string {
	code, ok := colours[s]
	if !ok || a.noColor || a.Env("NO_COLOR") != "" || !terminal(a.Out) {
		return s
	}
	return "\x1b[" + code + "m" + s + "\x1b[0m"
}

// terminal reports whether w is a terminal.
func terminal(w io.Writer) bool {
	f, ok := unguarded(w).(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// age tells how long ago a time was.
func (a *app) age(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return format.Age(max(a.Now().Sub(t), 0))
}

// stamp tells a time, with its date when that is another day.
func (a *app) stamp(t time.Time) string {
	local, now := t.Local(), a.Now().Local()
	if local.Format(time.DateOnly) == now.Format(time.DateOnly) {
		return local.Format(time.TimeOnly)
	}
	return local.Format(time.DateTime)
}

func dash(s string) string { return cmp.Or(s, "-") }

// showing makes the action of a command that shows the one item that call returns.
func showing[T any](a *app, v view[T], call func(context.Context, *client.Client, []string) (*T, error)) func(context.Context, *client.Client, []string) error {
	return func(ctx context.Context, c *client.Client, args []string) error {
		item, err := call(ctx, c, args)
		if err != nil {
			return err
		}
		return showOne(a, a.Out, v, item)
	}
}
