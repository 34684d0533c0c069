package keyspacecmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

// JobCommand makes `paceline job`.
func JobCommand(env *command.Env) *cobra.Command {
	return command.Noun("job", "Run map-reduce jobs over a keyspace", jobRun(env))
}

func jobRun(env *command.Env) *cobra.Command {
	var job client.Job
	cmd := env.Verb("run KEYSPACE", "Run a map-reduce job over a keyspace and print the result",
		"paceline job run orders --reduce count\n"+
			"paceline job run orders --prefix order/ --value /total --by /country --reduce sum\n"+
			"paceline job run orders --value /total --reduce top --limit 3\n"+
			"paceline job run texts --group words --path /words --reduce sum   # map on a group's instances", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			job.Timeout = fsm.Duration(env.Cluster.Timeout)
			var progress func(client.JobProgress)
			if output.IsTerminal(env.Out.Stderr) {
				progress = func(p client.JobProgress) {
					env.Out.Progress("%s %d of %d shards, %d keys", bar(p.Done, p.Shards), p.Done, p.Shards, p.Keys)
				}
				defer env.Out.Progress("")
			}
			r, err := c.RunJob(ctx, args[0], job, progress)
			if err != nil {
				return err
			}
			return showJob(env.Out, r)
		})
	cmd.Long = `Read every value whose key starts with --prefix and aggregate the values with --reduce. Each shard is read on its leader.
--value and --by are JSON pointers into each value: /total selects the field total, /items/0/price the price of the first item.
A value is skipped if such a field is absent or null, but count accepts a --value that is null. A value of the wrong type fails the job.
With --group, the group's instances run the map step: each receives values as JSON lines in a POST to --path and responds with JSON.

The job is canceled when the command exits. --timeout limits how long it may run (default 10m).`
	f := cmd.Flags()
	f.StringVar(&job.Prefix, "prefix", "", "only include keys with this prefix")
	f.StringVar(&job.Map.Value, "value", "", "JSON pointer to the number in each value, such as /total (default: the whole value)")
	f.StringVar(&job.Map.By, "by", "", "JSON pointer to the field to group by, such as /country")
	f.StringVar(&job.Reduce, "reduce", "", "aggregation: count, sum, min, max, avg or top; with --group: sum, min, max or collect")
	f.BoolVar(&job.SkipInvalid, "skip-invalid", false, "skip values that are not JSON or whose fields have the wrong type, instead of failing")
	f.IntVar(&job.Limit, "limit", 0, "number of results for --reduce top (default 10)")
	f.StringVar(&job.Map.Group, "group", "", "group whose instances run the map step")
	f.StringVar(&job.Map.Path, "path", "", "HTTP path on the instances that receives the values, such as /words")
	f.IntVar(&job.Parallel, "parallel", 0, "number of requests sent to the instances concurrently, at most one for each shard (default 8)")
	for flag, path := range map[string]string{
		"prefix": "prefix", "value": "map.value", "by": "map.by", "reduce": "reduce", "limit": "limit", "group": "map.group", "path": "map.path", "parallel": "parallel",
		"skip-invalid": "skipInvalid",
	} {
		_ = f.SetAnnotation(flag, exit.FieldsAnnotation, []string{path})
	}
	command.CompleteWords(cmd, "reduce", "count", "sum", "min", "max", "avg", "top", "collect")
	return env.Complete(cmd, keyspaceNames)
}

// bar draws a progress bar.
func bar(done, all int) string {
	const width = 20
	full := width * done / max(1, all)
	return strings.Repeat("█", full) + strings.Repeat("░", width-full)
}

// jobRow is a line of a result for people.
type jobRow struct{ group, key, value string }

// showJob prints a job's result: a single value as it is, and otherwise a table whose groups are sorted by value, highest first.
func showJob(out *output.Printer, r *client.JobResult) error {
	if out.ForPrograms() {
		return out.Encode(r)
	}
	if r.Skipped > 0 {
		out.Notef("skipped %d of %d values, for example %s: %s", r.Skipped, r.Keys, r.SkippedKey, r.SkippedReason)
	}
	v := output.View[jobRow]{Name: func(r *jobRow) string { return cmp.Or(r.group, r.key, r.value) }}
	add := func(title string, cell func(*jobRow) string) {
		v.Columns = append(v.Columns, output.Column[jobRow]{Title: title, Cell: cell})
	}
	var rows []jobRow
	switch result := r.Result.(type) {
	case map[string]any:
		add("GROUP", func(r *jobRow) string { return output.Abbreviate(r.group) })
		for _, name := range slices.SortedFunc(maps.Keys(result), func(x, y string) int {
			a, _ := result[x].(float64)
			b, _ := result[y].(float64)
			return cmp.Or(cmp.Compare(b, a), cmp.Compare(x, y))
		}) {
			list := rowsOf(result[name])
			for i := range list {
				list[i].group = name
			}
			rows = append(rows, list...)
		}
	default:
		rows = rowsOf(result)
	}
	if len(rows) == 1 && rows[0].group == "" && rows[0].key == "" {
		_, err := fmt.Fprintln(out.Stdout, output.EscapeField(rows[0].value))
		return err
	}
	if slices.ContainsFunc(rows, func(r jobRow) bool { return r.key != "" }) {
		add("KEY", func(r *jobRow) string { return output.Abbreviate(r.key) })
	}
	add("VALUE", func(r *jobRow) string { return r.value })
	return output.WriteRows(out, out.Stdout, v, rows)
}

// rowsOf converts the result of one group, a value or a list, into rows.
func rowsOf(result any) (rows []jobRow) {
	switch result := result.(type) {
	case []any:
		for _, one := range result {
			row := jobRow{value: textOf(one)}
			if ranked, ok := one.(map[string]any); ok && len(ranked) == 2 && ranked["key"] != nil && ranked["value"] != nil {
				row = jobRow{key: textOf(ranked["key"]), value: textOf(ranked["value"])}
			}
			rows = append(rows, row)
		}
		return rows
	case nil:
		return []jobRow{{value: "-"}}
	}
	return []jobRow{{value: textOf(result)}}
}

// textOf shows a JSON value on one line: numbers without an exponent, texts without quotes.
func textOf(v any) string {
	switch v := v.(type) {
	case string:
		return v
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	}
	raw, _ := json.Marshal(v) // it was JSON before
	return string(raw)
}
