package output

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/pacelinehq/paceline/client"
)

// Column is one column of a table.
type Column[T any] struct {
	Title string
	Wide  bool // only with -o wide
	Cell  func(*T) string
	// IsList says that Cell returns several lines, from [ListCell].
	IsList bool
	// When says whether the table has the column; nil for always.
	When func() bool
	// IsOptional leaves the column out if all of its cells are empty. Otherwise an empty cell shows a dash.
	IsOptional bool
}

// text returns an item's cell, with its control characters escaped.
func (c Column[T]) text(item *T) string {
	if c.IsList {
		return EscapeLines(c.Cell(item))
	}
	if c.IsOptional {
		return Dash(EscapeField(c.Cell(item)))
	}
	return EscapeField(c.Cell(item))
}

// isUnused reports whether the column is optional, and has nothing to show of the items.
func (c Column[T]) isUnused(items []T) bool {
	return c.IsOptional && !slices.ContainsFunc(items, func(item T) bool { return c.Cell(&item) != "" })
}

// ListCell returns a cell with each text on a line of its own, for a column with IsList.
func ListCell(texts []string) string {
	lines := make([]string, len(texts))
	for k, text := range texts {
		lines[k] = EscapeField(text)
	}
	return Dash(strings.Join(lines, "\n"))
}

// View says how to show items of a type.
type View[T any] struct {
	Columns []Column[T]
	// Name returns an item's line for -o name.
	Name func(*T) string
	// Document returns what JSON and YAML show of an item; nil for the item itself.
	Document func(*T) any
}

// NewView returns the usual view, in which the first column has the names.
func NewView[T any](columns []Column[T]) View[T] {
	return View[T]{Columns: columns, Name: columns[0].Cell}
}

// documentOf returns the value that JSON and YAML show for an item.
func (v View[T]) documentOf(item *T) any {
	if v.Document == nil {
		return item
	}
	return v.Document(item)
}

// WriteList writes a page of a list in the format of --output. If next is the cursor of a further page, it says so.
func WriteList[T any](out *Printer, w io.Writer, v View[T], items []T, next string) (err error) {
	if out.Format == "json" || out.Format == "yaml" {
		list := client.List[any]{Items: make([]any, len(items)), Next: next}
		for i := range items {
			list.Items[i] = v.documentOf(&items[i])
		}
		err = out.EncodeIndented(w, list)
	} else {
		err = WriteRows(out, w, v, items)
	}

	if err == nil && next != "" {
		out.Notef("more results available: --cursor %s, or --all", next)
	}
	return err
}

// Show writes one item to standard output, in the format of --output.
func Show[T any](out *Printer, v View[T], item *T) error { return WriteOne(out, out.Stdout, v, item) }

// WriteOne is [Show] for another writer.
func WriteOne[T any](out *Printer, w io.Writer, v View[T], item *T) error {
	if out.Format == "json" || out.Format == "yaml" {
		return out.EncodeIndented(w, v.documentOf(item))
	}
	return WriteRows(out, w, v, []T{*item})
}

// WriteRows writes a line for each item: as JSON with -o jsonl, its name with -o name, and otherwise as a table.
func WriteRows[T any](out *Printer, w io.Writer, v View[T], items []T) error {
	switch out.Format {
	case "jsonl":
		for i := range items {
			if err := json.NewEncoder(w).Encode(v.documentOf(&items[i])); err != nil {
				return err
			}
		}
		return nil
	case "name":
		names := make([]string, len(items))
		for i := range items {
			names[i] = v.Name(&items[i])
		}
		return out.writeNames(w, names...)
	}
	return WriteTable(out, w, v, items)
}

// lineBreaks end a line for some reader.
const lineBreaks = "\n\r\v\f\x1c\x1d\x1e\u0085\u2028\u2029"

// writeNames writes each name as a line. For a program, it writes none if one has a line break: each part of that name, and
// its escaped form, may be the name of something else.
func (p *Printer) writeNames(w io.Writer, names ...string) error {
	isTerminal := IsTerminal(p.Stdout)
	var text strings.Builder
	for _, name := range names {
		switch {
		case isTerminal:
			name = EscapeField(name)
		case strings.ContainsAny(name, lineBreaks):
			return fmt.Errorf("-o name cannot print %.100q as one line; use -o json or -o jsonl", name)
		}
		text.WriteString(name + "\n")
	}

	_, err := io.WriteString(w, text.String())
	return err
}

// WriteTable writes items as a table, whatever the format.
func WriteTable[T any](out *Printer, w io.Writer, v View[T], items []T) error {
	columns := slices.DeleteFunc(slices.Clone(v.Columns), func(c Column[T]) bool {
		return (c.Wide && out.Format != "wide") || (c.When != nil && !c.When()) || c.isUnused(items)
	})

	t := table.NewWriter()
	t.SetStyle(table.Style{Box: table.BoxStyle{PaddingRight: "   "}})
	t.SuppressTrailingSpaces()
	var head table.Row
	for _, c := range columns {
		head = append(head, c.Title)
	}
	t.AppendHeader(head)

	for i := range items {
		var row table.Row
		for _, c := range columns {
			row = append(row, out.paint(c.text(&items[i])))
		}
		t.AppendRow(row)
	}
	_, err := fmt.Fprintln(w, t.Render())
	return err
}

// AppendTable writes an empty line and a table below other output, unless there are no items.
func AppendTable[T any](out *Printer, w io.Writer, v View[T], items []T) error {
	if len(items) == 0 {
		return nil
	}
	_, _ = fmt.Fprintln(w) // the table's write fails too
	return WriteTable(out, w, v, items)
}
