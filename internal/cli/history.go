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

const sinceHelp = "only what came after this time, such as 1h, 7d or 2026-05-01"

func historyCommand(a *app) *cobra.Command {
	return noun("history", "Export and import the past load of a group", historyExport(a), historyImport(a))
}

func historyExport(a *app) *cobra.Command {
	var since, step string
	var metrics []string
	cmd := a.verb("export GROUP", "Write a group's past load and size as CSV",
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
	cmd.Flags().StringVar(&step, "step", "1m", "1m (kept for 15 days) or 10s (kept for a day)")
	cmd.Flags().StringSliceVar(&metrics, "metric", nil, "only these metrics")
	return a.live(cmd, groupNames)
}

func historyImport(a *app) *cobra.Command {
	var file string
	cmd := a.verb("import GROUP -f FILE", "Add past load from a CSV file; minutes that were measured stay as they are",
		"paceline history import web -f web.csv\npaceline history export web | paceline history import web-next -f -", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if file == "" {
				return usagef("name the CSV file with -f, or standard input with -f -")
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
				_, _ = fmt.Fprintf(a.Err, "%s did not answer, and will fetch the import later\n", strings.Join(done.Missing, ", "))
			}
			_, err = fmt.Fprintf(a.Out, "group %s: imported %s to %s\n", args[0], done.From.Format(time.RFC3339), done.To.Format(time.RFC3339))
			return err
		})
	cmd.Flags().StringVarP(&file, "file", "f", "", "the CSV file; - for standard input")
	return a.live(cmd, groupNames)
}
