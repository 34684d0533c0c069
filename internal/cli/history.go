package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/scaling/history"
)

const sinceHelp = "only include entries after this time, such as 1h, 7d or 2026-05-01"

func historyCommand(a *app) *cobra.Command {
	return noun("history", "Export and import a group's load history", historyExport(a), historyImport(a))
}

func historyExport(a *app) *cobra.Command {
	var since, step string
	var metrics []string
	cmd := a.verb("export GROUP", "Export a group's load and size history as CSV",
		"paceline history export web > web.csv\npaceline history export web --since 2h --step 10s --metric requests", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			from, err := a.ago("since", since)
			if err != nil {
				return err
			}
			csv, err := c.ExportHistory(ctx, args[0], client.WithSince(from), client.WithFilter("step", step), client.WithFilter("metrics", strings.Join(metrics, ",")))
			if err != nil {
				return err
			}
			defer func() { _ = csv.Close() }()
			_, err = io.Copy(a.Out, csv)
			return err
		})
	cmd.Flags().StringVar(&since, "since", "", sinceHelp)
	cmd.Flags().StringVar(&step, "step", "1m", "resolution: 1m (kept for 15 days) or 10s (kept for 1 day)")
	cmd.Flags().StringSliceVar(&metrics, "metric", nil, "only export these metrics")
	return a.live(cmd, groupNames)
}

func historyImport(a *app) *cobra.Command {
	var file string
	cmd := a.verb("import GROUP -f FILE", "Import load history from a CSV file; measured data is not overwritten",
		"paceline history import web -f web.csv\npaceline history export web | paceline history import web-next -f -", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if file == "" {
				return usagef("specify a CSV file with -f, or -f - for standard input")
			}
			in, err := a.open(file)
			if err != nil {
				return err
			}
			defer func() { _ = in.Close() }()
			var csv bytes.Buffer
			if _, err := history.ReadCSV(io.TeeReader(in, &csv)); err != nil {
				return usagef("%v", err)
			}
			done, err := c.ImportHistory(ctx, args[0], csv.Bytes())
			if err != nil {
				return err
			}
			if !a.human() {
				return a.encode(a.Out, done)
			}
			if len(done.Missing) > 0 {
				_, _ = fmt.Fprintf(a.Err, "no response from %s; the import will be copied there later\n", strings.Join(done.Missing, ", "))
			}
			_, err = fmt.Fprintf(a.Out, "group %s: imported %s to %s\n", args[0], done.From.Format(time.RFC3339), done.To.Format(time.RFC3339))
			return err
		})
	cmd.Flags().StringVarP(&file, "file", "f", "", "CSV file, or - for standard input")
	return a.live(cmd, groupNames)
}
