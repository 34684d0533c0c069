package composecmd

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/logs"
)

// allLines is what --tail all asks for: the most that the API returns of one instance.
const allLines = 10_000

func (v *verbs) logs() *cobra.Command {
	var o client.LogOptions
	var tail, since string
	var noPrefix bool
	cmd := v.memberVerb("logs", "Show the logs of services", "paceline compose logs -f\npaceline compose logs --tail 20 web worker",
		func(ctx context.Context, p *project, named []string) (err error) {
			if o.Tail, err = parseTail(tail); err != nil {
				return err
			}
			if o.Since, err = command.ParseTime(p.out.Now(), "since", since); err != nil {
				return err
			}
			if o.Tail == 0 { // to the API, that is its default
				o.Since = p.out.Now()
			}

			members, err := p.chooseCreated(named)
			if err != nil {
				return err
			}
			return p.printLogs(ctx, members, o, !noPrefix)
		})

	flags := cmd.Flags()
	flags.BoolVarP(&o.Follow, "follow", "f", false, "stream logs until interrupted, also those of new containers")
	flags.StringVarP(&tail, "tail", "n", "all", "number of recent `lines` to show per container; all is at most 10000")
	flags.BoolVarP(&o.Timestamps, "timestamps", "t", false, "begin each line with the time at which it was written, in UTC")
	flags.StringVar(&since, "since", "", "only show lines written after this time, such as 10m, 7d or 2026-05-01T12:00:00Z")
	flags.BoolVar(&noPrefix, "no-log-prefix", false, "omit the service and the instance before each line")
	return cmd
}

func parseTail(text string) (int, error) {
	if text == "all" {
		return allLines, nil
	}

	lines, err := strconv.Atoi(text)
	if err != nil || lines < 0 {
		return 0, exit.Usagef("--tail must be a number of lines, or all, not %q", text)
	}
	return min(lines, allLines), nil
}

// printLogs prints the output of members. That of a task is the output of its last run.
func (p *project) printLogs(ctx context.Context, members []*member, o client.LogOptions, hasPrefix bool) error {
	var sources []logs.Source
	for _, m := range members {
		task, err := p.lastTaskRun(ctx, m)
		if err != nil {
			return err
		}
		sources = append(sources, logs.Source{Group: m.Name, Title: m.service, Run: task, IsBare: !hasPrefix})
	}
	return logs.PrintGroups(ctx, p.out, p.client, sources, o)
}
