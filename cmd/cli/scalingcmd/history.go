package scalingcmd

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
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
)

const sinceHelp = "only include entries after this time, such as 1h, 7d or 2026-05-01"

// HistoryCommand makes `paceline history`.
func HistoryCommand(env *command.Env) *cobra.Command {
	return command.Noun("history", "Export and import a group's load history", historyExport(env), historyImport(env))
}

func historyExport(env *command.Env) *cobra.Command {
	var since, step string
	var metrics []string
	cmd := env.Verb("export GROUP", "Export a group's load and size history as CSV",
		"paceline history export web > web.csv\npaceline history export web --since 2h --step 10s --metric requests", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			from, err := command.ParseTime(env.Out.Now(), "since", since)
			if err != nil {
				return err
			}
			csv, err := c.ExportHistory(ctx, args[0], client.WithSince(from), client.WithFilter("step", step), client.WithFilter("metrics", strings.Join(metrics, ",")))
			if err != nil {
				return err
			}
			defer func() { _ = csv.Close() }()
			if env.Out.ForPrograms() {
				return showHistory(env.Out, csv)
			}
			_, err = io.Copy(env.Out.DataOut(), csv)
			return err
		})
	cmd.Flags().StringVar(&since, "since", "", sinceHelp)
	cmd.Flags().StringVar(&step, "step", "1m", "resolution: 1m (kept for 15 days) or 10s (kept for 1 day)")
	cmd.Flags().StringSliceVar(&metrics, "metric", nil, "only export these metrics")
	return env.Complete(cmd, command.GroupNames)
}

// historyRow is a row of an export for programs. Values has its columns, except those that are unknown at the time.
type historyRow struct {
	Time   string                 `json:"time"`
	Values map[string]json.Number `json:"values"`
}

// showHistory writes the API's CSV in a format for programs.
func showHistory(out *output.Printer, export io.Reader) error {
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
	return output.WriteList(out, out.Stdout, output.View[historyRow]{}, rows, "")
}

func historyImport(env *command.Env) *cobra.Command {
	var file string
	var csv csvFlags
	cmd := env.Verb("import GROUP -f FILE", "Import load history from a CSV file; measured data is not overwritten",
		"paceline history import web -f web.csv\n"+
			"paceline history import web -f grafana.csv --column requests=2 --time-zone Europe/Berlin\n"+
			"paceline history export web | paceline history import web-next -f -", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if file == "" {
				return exit.Usagef("specify a CSV file with -f, or -f - for standard input")
			}

			policies, listErr := c.ListPolicies(ctx, args[0], command.Strong)
			if listErr == nil {
				for _, p := range policies.Items {
					csv.Use(&p)
				}
			}
			t, err := csv.read(env, file)
			if err := cmp.Or(err, listErr); err != nil { // a bad file is reported even without a cluster
				return err
			}

			done, err := c.ImportHistory(ctx, args[0], t.CSV())
			if err != nil {
				return err
			}
			done.Metrics, done.Unused, done.Notes = t.Metrics(), t.Unused(csv.Metrics), t.Notes
			return showImport(env.Out, args[0], done, csv.Metrics)
		})
	cmd.Flags().StringVarP(&file, "file", "f", "", "CSV file, or - for standard input")
	csv.add(cmd)
	return env.Complete(cmd, command.GroupNames)
}

// showImport prints the result of an import. It warns of imported metrics that are not in used, the metrics of the group's policies.
func showImport(out *output.Printer, group string, done *client.HistoryImport, used []string) error {
	if len(done.Unused) > 0 {
		remedy := "it has no policy with a metric yet"
		if len(used) > 0 {
			remedy = fmt.Sprintf("its policies use %s, so to rename a column, import again with --column METRIC=%s", strings.Join(used, ", "), done.Unused[0])
		}
		out.Notef("warning: no policy of group %s uses %s; %s", group, strings.Join(done.Unused, ", "), remedy)
	}
	if !out.ForPeople() {
		return out.EncodeIndented(out.Stdout, done)
	}

	if len(done.Missing) > 0 {
		out.Notef("no response from %s; the import will be copied there later", strings.Join(done.Missing, ", "))
	}
	_, err := output.Printf(out.Stdout, "group %s: imported %s to %s\nmetrics: %s\n",
		group, done.From.Format(time.RFC3339), done.To.Format(time.RFC3339), cmp.Or(strings.Join(done.Metrics, ", "), "none"))
	return err
}
