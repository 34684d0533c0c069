package output

import (
	"fmt"
	"io"
	"strings"
)

// Column is one column of a table of items of type T.
type Column[T any] = column[*T]

// View says how to show items of type T.
type View[T any] = view[*T]

// column is a [Column] whose type parameter is the pointer to an item. Go compiles a generic function once for all pointer
// types, but once for each struct type, so functions of Item keep the binary small.
type column[Item any] struct {
	Title string
	Wide  bool // only with -o wide
	Cell  func(Item) string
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

// view is a [View] whose type parameter is the pointer to an item, like that of [column].
type view[Item any] struct {
	Columns []column[Item]
	// Name returns an item's line for -o name.
	Name func(Item) string
	// Document returns what JSON and YAML show of an item; nil for the item itself.
	Document func(Item) any
}

// NewView returns the usual view, in which the first column has the names.
func NewView[T any](columns []Column[T]) View[T] {
	return View[T]{Columns: columns, Name: columns[0].Cell}
}

// documentOf returns the value that JSON and YAML show for an item.
func documentOf[Item any](v view[Item], item Item) any {
	if v.Document == nil {
		return item
	}
	return v.Document(item)
}

// listingOf binds a view to items.
func listingOf[Item any](v view[Item], items []Item) *listing {
	l := &listing{
		rows:     len(items),
		name:     func(row int) string { return v.Name(items[row]) },
		document: func(row int) any { return documentOf(v, items[row]) },
	}
	for _, c := range v.Columns {
		l.columns = append(l.columns, column[int]{
			Title: c.Title, Wide: c.Wide, IsList: c.IsList, When: c.When, IsOptional: c.IsOptional,
			Cell: func(row int) string { return c.Cell(items[row]) },
		})
	}
	return l
}

// pointersTo returns a pointer to each item.
func pointersTo[T any](items []T) []*T {
	pointers := make([]*T, len(items))
	for k := range items {
		pointers[k] = &items[k]
	}
	return pointers
}

// WriteList writes a page of a list in the format of --output. If next is the cursor of a further page, it says so.
func WriteList[T any](out *Printer, w io.Writer, v View[T], items []T, next string) error {
	return listingOf(v, pointersTo(items)).writePage(out, w, next)
}

// Show writes one item to standard output, in the format of --output.
func Show[Item any](out *Printer, v view[Item], item Item) error {
	return WriteOne(out, out.Stdout, v, item)
}

// WriteOne is [Show] for another writer.
func WriteOne[Item any](out *Printer, w io.Writer, v view[Item], item Item) error {
	if out.Format == "json" || out.Format == "yaml" {
		return out.EncodeIndented(w, documentOf(v, item))
	}
	return listingOf(v, []Item{item}).writeRows(out, w)
}

// WriteRows writes a line for each item: as JSON with -o jsonl, its name with -o name, and otherwise as a table.
func WriteRows[T any](out *Printer, w io.Writer, v View[T], items []T) error {
	return listingOf(v, pointersTo(items)).writeRows(out, w)
}

// WriteTable writes items as a table, whatever the format.
func WriteTable[T any](out *Printer, w io.Writer, v View[T], items []T) error {
	return listingOf(v, pointersTo(items)).writeTable(out, w)
}

// AppendTable writes an empty line and a table below other output, unless there are no items.
func AppendTable[T any](out *Printer, w io.Writer, v View[T], items []T) error {
	if len(items) == 0 {
		return nil
	}
	_, _ = fmt.Fprintln(w) // the table's write fails too
	return WriteTable(out, w, v, items)
}
