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

// listing is a [View] of some items, which it knows only by their row numbers. It is not generic, because the binary would
// otherwise have a copy of its methods for each type of item.
type listing struct {
	rows     int
	columns  []column[int]
	name     func(row int) string
	document func(row int) any
}

// writePage implements [WriteList].
func (l *listing) writePage(out *Printer, w io.Writer, next string) (err error) {
	if out.Format == "json" || out.Format == "yaml" {
		list := client.List[any]{Items: make([]any, l.rows), Next: next}
		for row := range l.rows {
			list.Items[row] = l.document(row)
		}
		err = out.EncodeIndented(w, list)
	} else {
		err = l.writeRows(out, w)
	}

	if err == nil && next != "" {
		out.Notef("more results available: --cursor %s, or --all", next)
	}
	return err
}

// writeRows implements [WriteRows].
func (l *listing) writeRows(out *Printer, w io.Writer) error {
	switch out.Format {
	case "jsonl":
		for row := range l.rows {
			if err := json.NewEncoder(w).Encode(l.document(row)); err != nil {
				return err
			}
		}
		return nil
	case "name":
		names := make([]string, l.rows)
		for row := range l.rows {
			names[row] = l.name(row)
		}
		return out.writeNames(w, names...)
	}
	return l.writeTable(out, w)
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

// writeTable implements [WriteTable].
func (l *listing) writeTable(out *Printer, w io.Writer) error {
	columns := slices.DeleteFunc(slices.Clone(l.columns), func(c column[int]) bool {
		return (c.Wide && out.Format != "wide") || (c.When != nil && !c.When()) || (c.IsOptional && l.isEmpty(c))
	})

	t := table.NewWriter()
	t.SetStyle(table.Style{Box: table.BoxStyle{PaddingRight: "   "}})
	t.SuppressTrailingSpaces()
	var head table.Row
	for _, c := range columns {
		head = append(head, c.Title)
	}
	t.AppendHeader(head)

	for row := range l.rows {
		var cells table.Row
		for _, c := range columns {
			cells = append(cells, out.paint(cellText(c, row)))
		}
		t.AppendRow(cells)
	}
	_, err := fmt.Fprintln(w, t.Render())
	return err
}

// isEmpty reports whether a column has nothing to show in any row.
func (l *listing) isEmpty(c column[int]) bool {
	for row := range l.rows {
		if c.Cell(row) != "" {
			return false
		}
	}
	return true
}

// cellText returns a cell, with its control characters escaped.
func cellText(c column[int], row int) string {
	if c.IsList {
		return EscapeLines(c.Cell(row))
	}
	if c.IsOptional {
		return Dash(EscapeField(c.Cell(row)))
	}
	return EscapeField(c.Cell(row))
}
