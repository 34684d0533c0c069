package logs

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

// Source is one of several groups whose logs are printed together.
type Source struct {
	Group string
	// Title begins each line, before the instance's short ID. With IsBare, nothing does.
	Title  string
	IsBare bool
	// Run, if set, is a run whose output is printed too.
	Run *fsm.Run
}

// PrintGroups prints the logs of several groups: in turn, or with Follow concurrently. A group that is deleted meanwhile is no error.
func PrintGroups(ctx context.Context, out *output.Printer, c *client.Client, sources []Source, o client.LogOptions) error {
	width := 0
	for _, s := range sources {
		width = max(width, len(s.Title))
	}

	var outputs sync.Mutex
	var readers sync.WaitGroup
	failures := make([]error, len(sources))
	for k, s := range sources {
		g := newGroupLogs(out, c, s.Group, o, &outputs)
		g.task = s.Run
		g.prefix = func(i fsm.Instance) string {
			if s.IsBare {
				return ""
			}
			return fmt.Sprintf("%-*s %s | ", width, s.Title, output.ShortID(i.ID))
		}

		read := func() { failures[k] = command.IgnoreNotFound(g.run(ctx)) }
		if o.Follow {
			readers.Go(read)
		} else {
			read()
		}
	}

	readers.Wait()
	return cmp.Or(failures...)
}
