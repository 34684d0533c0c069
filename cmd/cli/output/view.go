package output

import (
	"fmt"
	"io"
	"strings"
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

// listingOf binds the view to items.
func (v View[T]) listingOf(items []T) *listing {
	l := &listing{
		rows:     len(items),
		name:     func(row int) string { return v.Name(&items[row]) },
		document: func(row int) any { return v.documentOf(&items[row]) },
	}
	for k := range v.Columns {
		c := &v.Columns[k]
		l.columns = append(l.columns, Column[int]{
			Title: c.Title, Wide: c.Wide, IsList: c.IsList, When: c.When, IsOptional: c.IsOptional,
			Cell: func(row *int) string { return c.Cell(&items[*row]) },
		})
	}
	return l
}

// WriteList writes a page of a list in the format of --output. If next is the cursor of a further page, it says so.
func WriteList[T any](out *Printer, w io.Writer, v View[T], items []T, next string) error {
	return v.listingOf(items).writePage(out, w, next)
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
	return v.listingOf(items).writeRows(out, w)
}

// WriteTable writes items as a table, whatever the format.
func WriteTable[T any](out *Printer, w io.Writer, v View[T], items []T) error {
	return v.listingOf(items).writeTable(out, w)
}

// AppendTable writes an empty line and a table below other output, unless there are no items.
func AppendTable[T any](out *Printer, w io.Writer, v View[T], items []T) error {
	if len(items) == 0 {
		return nil
	}
	_, _ = fmt.Fprintln(w) // the table's write fails too
	return WriteTable(out, w, v, items)
}
