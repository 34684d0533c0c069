package cli

import (
	"cmp"
	"context"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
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
			if a.forPrograms() {
				return a.showHistory(csv)
			}
			_, err = io.Copy(a.dataOut(), csv)
			return err
		})
	cmd.Flags().StringVar(&since, "since", "", sinceHelp)
	cmd.Flags().StringVar(&step, "step", "1m", "resolution: 1m (kept for 15 days) or 10s (kept for 1 day)")
	cmd.Flags().StringSliceVar(&metrics, "metric", nil, "only export these metrics")
	return a.live(cmd, groupNames)
}

// historyRow is a row of an export for programs. Values has its columns, except those that are unknown at the time.
type historyRow struct {
	Time   string                 `json:"time"`
	Values map[string]json.Number `json:"values"`
}

// showHistory writes the API's CSV in a format for programs.
func (a *app) showHistory(export io.Reader) error {
	lines, err := csv.NewReader(export).ReadAll()
	if err != nil {
		return err
	}

	var rows []historyRow
	for k := 1; k < len(lines); k++ {
		row := historyRow{Time: lines[k][0], Values: map[string]json.Number{}}
		for column, value := range lines[k][1:] {
			if value != "" {
				row.Values[lines[0][column+1]] = json.Number(value)
			}
		}
		rows = append(rows, row)
	}
	return showList(a, a.Out, view[historyRow]{}, rows, "")
}

func historyImport(a *app) *cobra.Command {
	var file string
	var csv csvFlags
	cmd := a.verb("import GROUP -f FILE", "Import load history from a CSV file; measured data is not overwritten",
		"paceline history import web -f web.csv\n"+
			"paceline history import web -f grafana.csv --column requests=2 --time-zone Europe/Berlin\n"+
			"paceline history export web | paceline history import web-next -f -", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if file == "" {
				return usagef("specify a CSV file with -f, or -f - for standard input")
			}

			policies, listErr := c.ListPolicies(ctx, args[0], strong)
			if listErr == nil {
				for _, p := range policies.Items {
					csv.Use(&p)
				}
			}
			t, err := csv.read(a, file)
			if err := cmp.Or(err, listErr); err != nil { // a bad file is reported even without a cluster
				return err
			}

			// Nodes of earlier releases read only the strict form.
			done, err := c.ImportHistory(ctx, args[0], t.CSV())
			if err != nil {
				return err
			}
			done.Metrics, done.Unused, done.Notes = t.Metrics(), t.Unused(csv.Metrics), t.Notes
			return a.showImport(args[0], done, csv.Metrics)
		})
	cmd.Flags().StringVarP(&file, "file", "f", "", "CSV file, or - for standard input")
	csv.add(cmd)
	return a.live(cmd, groupNames)
}

// showImport reports an import into a group whose policies use some metrics.
func (a *app) showImport(group string, done *client.HistoryImport, used []string) error {
	if len(done.Unused) > 0 {
		remedy := "it has no policy with a metric yet"
		if len(used) > 0 {
			remedy = fmt.Sprintf("its policies use %s, so to rename a column, import again with --column METRIC=%s", strings.Join(used, ", "), done.Unused[0])
		}
		_, _ = printf(a.Err, "warning: no policy of group %s uses %s; %s\n", group, strings.Join(done.Unused, ", "), remedy)
	}
	if !a.human() {
		return a.encode(a.Out, done)
	}

	if len(done.Missing) > 0 {
		_, _ = printf(a.Err, "no response from %s; the import will be copied there later\n", strings.Join(done.Missing, ", "))
	}
	_, err := printf(a.Out, "group %s: imported %s to %s\nmetrics: %s\n",
		group, done.From.Format(time.RFC3339), done.To.Format(time.RFC3339), cmp.Or(strings.Join(done.Metrics, ", "), "none"))
	return err
}
