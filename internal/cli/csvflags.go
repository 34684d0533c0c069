package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/internal/input/loadcsv"
)

var csvFlagNames = []string{"column", "time-column", "where", "time-zone", "dst", "date-order", "decimal", "duplicates", "interval", "counts"}

// csvFlags settle what a CSV file of load leaves open.
type csvFlags struct{ loadcsv.Options }

func (c *csvFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	choice := func(value *string, name, usage string, values []string) {
		f.StringVar(value, name, "", usage+": "+strings.Join(values, ", "))
		_ = cmd.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
	}

	f.StringArrayVar(&c.Columns, "column", nil, "read only this column, as METRIC=COLUMN; COLUMN is a header, a unique part of one, or a position from 1 (repeatable)")
	f.StringVar(&c.TimeColumn, "time-column", "", "column that has the times, if several do")
	f.StringVar(&c.Where, "where", "", "read only the rows with this text in a column, as COLUMN=TEXT")
	f.StringVar(&c.TimeZone, "time-zone", "", "zone of times that have none, such as Europe/Berlin, +02:00 or local (default UTC)")
	choice(&c.DST, "dst", "what to do with a local time that occurs twice; skip also drops one that never occurs", loadcsv.DSTRules)
	choice(&c.DateOrder, "date-order", "order of dates such as 03/04/2026", loadcsv.DateOrders)
	choice(&c.Decimal, "decimal", "decimal mark of numbers such as 1,234", loadcsv.Decimals)
	choice(&c.Duplicates, "duplicates", "how to merge rows with the same time", loadcsv.DuplicateRules)
	f.StringVar(&c.Interval, "interval", "", "average the rows over steps of this length, from 1s to 1h (default: the file's interval)")
	f.BoolVar(&c.Counts, "counts", false, "the values are counts per step, such as CloudWatch's sums; convert them to rates per second")
}

// firstSet returns the name of a flag that was given, or "".
func (c *csvFlags) firstSet(cmd *cobra.Command) string {
	if k := slices.IndexFunc(csvFlagNames, cmd.Flags().Changed); k >= 0 {
		return csvFlagNames[k]
	}
	return ""
}

// read reads a file, and prints what it has assumed.
func (c *csvFlags) read(a *app, path string) (*loadcsv.Table, error) {
	in, err := a.open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = in.Close() }()

	c.Name = path
	if path == "-" {
		c.Name = "standard input"
	}
	t, err := loadcsv.Read(in, c.Options)
	if err != nil {
		return nil, usagef("%v", err)
	}

	for _, note := range t.Notes {
		_, _ = printf(a.Err, "note: %s: %s\n", c.Name, note)
	}
	return t, nil
}
