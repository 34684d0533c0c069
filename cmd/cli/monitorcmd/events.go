package monitorcmd

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
)

func eventView(out *output.Printer) output.View[client.Event] {
	return output.View[client.Event]{
		Name: func(e *client.Event) string { return e.ID },
		Columns: []output.Column[client.Event]{
			{Title: "TIME", Cell: func(e *client.Event) string { return out.Stamp(e.At) }},
			{Title: "TYPE", Cell: func(e *client.Event) string { return e.Type }},
			{Title: "WHAT", Cell: func(e *client.Event) string { return e.Message }},
			{Title: "ID", Wide: true, Cell: func(e *client.Event) string { return e.ID }},
			{Title: "BY", Wide: true, Cell: func(e *client.Event) string { return output.Dash(e.Actor) }},
		},
	}
}

// EventsCommand makes `paceline events`.
func EventsCommand(env *command.Env) *cobra.Command {
	var p command.PageFlags
	var follow bool
	var since string
	filters := map[string]*string{}
	cmd := env.Verb("events", "List or stream cluster events",
		"paceline events\npaceline events -f --group web\npaceline events -f --type instance,node.down -o jsonl\npaceline events -f --since 4711.1   # resume after this event", command.Exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			var opts []client.Option
			id, err := command.WholeID(ctx, c, *filters["instance"])
			if err != nil {
				return err
			}
			*filters["instance"] = id
			for name, v := range filters {
				opts = append(opts, client.WithFilter(name, *v))
			}
			if follow || since != "" {
				return printEvents(ctx, env.Out, c.Events(ctx, since, opts...))
			}
			read := func(ctx context.Context, more ...client.Option) (*client.List[client.Event], error) {
				return c.ListEvents(ctx, append(opts, more...)...)
			}
			return command.WatchList(ctx, env.Out, false, eventView(env.Out), command.Pages(&p, read))
		})
	p.Add(cmd)
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "stream new events until interrupted")
	cmd.Flags().StringVar(&since, "since", "", "stream the events that follow the one with this ID")
	for name, help := range map[string]string{
		"type": "only show these event types or resource kinds (comma-separated)", "group": "only show events for this group",
		"instance": "only show events for this instance", "node": "only show events for this node",
	} {
		filters[name] = cmd.Flags().String(name, "", help)
	}
	return cmd
}

// printEvents writes events as they come, one line each.
func printEvents(ctx context.Context, out *output.Printer, events func(func(client.Event, error) bool)) error {
	for e, err := range events {
		if err != nil {
			return err
		}
		if e.Type == client.EventStale { // no filter removes this event, so it must stay out of standard output
			out.Notef("warning: %s", e.Message)
			continue
		}

		switch out.Format {
		case "json", "jsonl", "yaml":
			err = out.EncodeStreamed(out.Stdout, e)
		case "name":
			_, err = fmt.Fprintln(out.Stdout, e.ID)
		default:
			_, err = output.Printf(out.Stdout, "%s  %-20s  %s\n", out.Stamp(e.At), e.Type, e.Message)
		}
		if err != nil || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// HealthCommand makes `paceline health`.
func HealthCommand(env *command.Env) *cobra.Command {
	var ready bool
	cmd := &cobra.Command{
		Use: "health", Short: "Check a node's liveness or readiness, for container health checks", Args: command.Exactly(0),
		Example: "  paceline health\n  paceline health --ready\n  paceline health --ready -e 10.0.0.1:7700",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !env.Cluster.HasNamedEndpoints() && env.Cluster.NamedCluster() == "" {
				env.Cluster.Endpoints = ownEndpoint(env.Getenv("PACELINE_API_ADDR"))
			}
			c, err := env.Cluster.Connect()
			if err != nil {
				return err
			}
			defer c.Close()
			ctx, cancel := context.WithTimeout(cmd.Context(), 2*time.Second)
			defer cancel()
			path := "/livez"
			if ready {
				path = "/readyz"
			}
			if _, err := c.Raw(ctx, http.MethodGet, path, nil, client.Once()); err != nil {
				return err
			}
			return env.Out.Say("ok")
		},
	}
	cmd.Flags().BoolVar(&ready, "ready", false, "also check that the node is ready to serve")
	return cmd
}

// ownEndpoint returns the endpoint of a node on this machine that listens on addr. An address for all interfaces becomes loopback.
func ownEndpoint(addr string) []string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil
	}
	if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
		host = "127.0.0.1"
	}
	return []string{net.JoinHostPort(host, port)}
}
