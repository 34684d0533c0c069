package monitorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/top"
	"github.com/pacelinehq/paceline/cmd/cli/top/collect"
	"github.com/pacelinehq/paceline/cmd/cli/top/screen"
	"github.com/pacelinehq/paceline/internal/async"
)

// Limits of top.
const (
	minEvery = 200 * time.Millisecond
	maxEvery = time.Hour
	// How long a node that does not answer is waited for. A live view is held
	// up by it.
	topLivePatience = time.Second
	topPatience     = 6 * time.Second
)

// TopCommand makes `paceline top`.
func TopCommand(env *command.Env) *cobra.Command {
	var every time.Duration
	var once bool
	var cmd *cobra.Command
	cmd = env.Verb("top", "Show live traffic across all nodes",
		"paceline top\npaceline top --every 5s\npaceline top --once -o json   # rates over one second", command.Exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			if every < minEvery || every > maxEvery {
				return exit.Usagef("--every must be between %s and %s", minEvery, maxEvery)
			}
			live := !once && output.IsTerminal(env.Out.Stdout) && !cmd.Flag("output").Changed
			patience := topPatience
			if live {
				patience = topLivePatience
			}
			collector := collect.New(collect.Config{
				Endpoints: c.Endpoints(), Within: patience, Now: time.Now,
				Connect: func(endpoint string) (*client.Client, error) { return env.Cluster.ConnectTo(endpoint) },
			})
			defer collector.Close()
			if live {
				return screen.Run(ctx, screen.Config{Read: collector.Read, Every: every, Plain: env.Out.IsPlain()}, env.In.Stdin, output.Unescaped(env.Out.Stdout))
			}
			t, err := topOnce(ctx, collector, every)
			if err != nil {
				return err
			}
			return showTop(env.Out, env.Out.Stdout, t)
		})
	cmd.Long = `Show requests, errors, latency and state for each service and its instances, using the metrics of all nodes.
Rates are computed between two consecutive samples. FAIL/S counts failed attempts to reach an instance, even if
another instance then served the request.

Without a terminal, or with --once or --output, top takes two samples, prints the rates and exits.`
	cmd.Flags().DurationVar(&every, "every", time.Second, "time between samples")
	cmd.Flags().BoolVar(&once, "once", false, "print the rates for one interval and exit")
	return cmd
}

// topOnce takes two readings, one interval apart.
func topOnce(ctx context.Context, collector *collect.Collector, every time.Duration) (*top.Table, error) {
	before, err := collector.Read(ctx)
	if err != nil {
		return nil, err
	}
	if !async.Sleep(ctx, every) {
		return nil, errors.New("interrupted before the second sample")
	}
	after, err := collector.Read(ctx)
	if err != nil {
		return nil, err
	}
	return top.Compare(before, after), nil
}

// topRow is a service, or one of its instances.
type topRow struct {
	service  *top.Service
	instance *top.Instance
	*top.Traffic
}

func topView() output.View[topRow] {
	figure := func(pick func(*top.Traffic) *float64) func(*topRow) string {
		return func(r *topRow) string { return decimal(pick(r.Traffic)) }
	}
	ofService := func(cell func(*top.Service) string) func(*topRow) string {
		return func(r *topRow) string {
			if r.instance != nil {
				return ""
			}
			return cell(r.service)
		}
	}
	ofInstance := func(cell func(*top.Instance) string) func(*topRow) string {
		return func(r *topRow) string {
			if r.instance == nil {
				return ""
			}
			return cell(r.instance)
		}
	}
	return output.NewView([]output.Column[topRow]{
		{Title: "SERVICE", Cell: func(r *topRow) string { return r.service.Group }},
		{Title: "INSTANCE", Cell: ofInstance(func(i *top.Instance) string { return i.ID })},
		{Title: "NODE", Cell: ofInstance(func(i *top.Instance) string { return output.Dash(i.Node) })},
		{Title: "STATE", Cell: topState},
		{Title: "REQ/S", Cell: figure(func(t *top.Traffic) *float64 { return t.Requests })},
		{Title: "ERR/S", Cell: figure(func(t *top.Traffic) *float64 { return t.Errors })},
		{Title: "FAIL/S", Cell: figure(func(t *top.Traffic) *float64 { return t.Failures })},
		{Title: "IN FLIGHT", Cell: func(r *topRow) string { return strconv.Itoa(r.InFlight) }},
		{Title: "P50 MS", Cell: figure(func(t *top.Traffic) *float64 { return t.P50 })},
		{Title: "P99 MS", Cell: figure(func(t *top.Traffic) *float64 { return t.P99 })},
		{Title: "SESSIONS", Cell: ofService(func(s *top.Service) string {
			if s.Sessions == nil {
				return "-"
			}
			return strconv.Itoa(*s.Sessions)
		})},
	})
}

// topState returns the STATE cell of a service or an instance.
func topState(r *topRow) string {
	switch {
	case r.instance == nil && r.service.Gone, r.instance != nil && r.instance.State == "":
		return "gone"
	case r.instance == nil:
		return r.service.HealthSummary()
	case r.instance.Ejected > 0:
		return fmt.Sprintf("ejected by %d of %d", r.instance.Ejected, r.instance.Seen)
	}
	return string(r.instance.State)
}

func decimal(v *float64) string {
	if v == nil {
		return "-"
	}
	return strconv.FormatFloat(*v, 'f', 1, 64)
}

// showTop prints the traffic of one interval in the format of --output.
func showTop(out *output.Printer, w io.Writer, t *top.Table) error {
	switch out.Format {
	case "json", "yaml", "jsonl":
		return out.EncodeTo(w, t)
	case "name":
		return output.WriteRows(out, w, output.View[top.Service]{Name: func(s *top.Service) string { return s.Group }}, t.Services)
	}
	var rows []topRow
	for i := range t.Services {
		s := &t.Services[i]
		rows = append(rows, topRow{service: s, Traffic: &s.Traffic})
		for k := range s.Instances {
			rows = append(rows, topRow{service: s, instance: &s.Instances[k], Traffic: &s.Instances[k].Traffic})
		}
	}
	_, err := output.Printf(w, "leader     %s\ntraffic    %s requests/s, %s errors/s\n", output.Dash(t.Leader), decimal(t.Requests), decimal(t.Errors))
	for i := range t.Nodes {
		n := &t.Nodes[i]
		line := decimal(n.Requests) + " requests/s, " + n.State
		if !n.Answers {
			line = "no response: " + n.Problem
		}
		_, _ = output.Printf(w, "node       %s: %s\n", n.Name, line)
	}
	if t.Problem != "" {
		_, _ = output.Printf(w, "problem    %s\n", t.Problem)
	}
	if len(t.Findings) > 0 {
		_, _ = output.Printf(w, "status     %s\n", t.Headline())
	}
	if err != nil {
		return err
	}
	return output.AppendTable(out, w, topView(), rows)
}
