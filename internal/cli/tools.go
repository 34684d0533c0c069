package cli

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func metricsCommand(a *app) *cobra.Command {
	var instance, file string
	push := a.verb("push GROUP [METRIC=VALUE]...", "Push metric samples for a group",
		"paceline metrics push web queue_depth=31\npaceline metrics push web cpu=85 --instance 7QK3ZN\npaceline metrics push web -f samples.json", checked(cobra.MinimumNArgs(1)),
		func(ctx context.Context, c *client.Client, args []string) error {
			id, err := wholeID(ctx, c, instance)
			if err != nil {
				return err
			}
			req, err := a.samples(file, args[1:], id)
			if err != nil {
				return err
			}
			done, err := c.PushMetrics(ctx, args[0], *req)
			if err != nil {
				return err
			}
			return a.said("group %s: %s accepted", args[0], format.Count(done.Accepted, "sample"))
		})
	push.Flags().StringVar(&instance, "instance", "", "instance that the samples belong to")
	push.Flags().StringVarP(&file, "file", "f", "", "YAML or JSON file with samples, or - for standard input")
	return noun("metrics", "Push custom metrics for scaling policies", a.live(push, groupNames))
}

func (a *app) samples(file string, args []string, instance string) (*client.MetricsRequest, error) {
	req := &client.MetricsRequest{}
	d, from, err := a.readDocument(file, kindSamples)
	if err == nil && from != nil {
		err = from.decodeLocally(req, d, kindSamples)
	}
	if err != nil {
		return nil, err
	}

	for _, arg := range args {
		name, text, ok := strings.Cut(arg, "=")
		value, err := strconv.ParseFloat(text, 64)
		if !ok || err != nil {
			return nil, usagef("expected METRIC=VALUE with a numeric value, not %q", arg)
		}
		if value-value != 0 { // NaN and the infinities, which JSON cannot carry
			return nil, usagef("%q is not a finite number", arg)
		}
		req.Samples = append(req.Samples, client.MetricSample{Metric: name, Value: value, Instance: instance})
	}
	if len(req.Samples) == 0 {
		return nil, usagef("no samples specified")
	}
	return req, nil
}

func eventView(a *app) view[client.Event] {
	return view[client.Event]{
		name: func(e *client.Event) string { return e.ID },
		columns: []column[client.Event]{
			{title: "TIME", cell: func(e *client.Event) string { return a.stamp(e.At) }},
			{title: "TYPE", cell: func(e *client.Event) string { return e.Type }},
			{title: "WHAT", cell: func(e *client.Event) string { return e.Message }},
			{title: "ID", wide: true, cell: func(e *client.Event) string { return e.ID }},
			{title: "BY", wide: true, cell: func(e *client.Event) string { return dash(e.Actor) }},
		},
	}
}

func eventsCommand(a *app) *cobra.Command {
	var p pageFlags
	var follow bool
	var since string
	filters := map[string]*string{}
	cmd := a.verb("events", "List or stream cluster events",
		"paceline events\npaceline events -f --group web\npaceline events -f --type instance,node.down -o jsonl\npaceline events -f --since 4711.1   # resume after this event", exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			var opts []client.Option
			id, err := wholeID(ctx, c, *filters["instance"])
			if err != nil {
				return err
			}
			*filters["instance"] = id
			for name, v := range filters {
				opts = append(opts, client.WithFilter(name, *v))
			}
			if follow || since != "" {
				return a.follow(ctx, c.Events(ctx, since, opts...))
			}
			read := func(ctx context.Context, more ...client.Option) (*client.List[client.Event], error) {
				return c.ListEvents(ctx, append(opts, more...)...)
			}
			return listing(ctx, a, false, eventView(a), pages(&p, read))
		})
	p.add(cmd)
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

// follow writes events as they come, one line each.
func (a *app) follow(ctx context.Context, events func(func(client.Event, error) bool)) error {
	for e, err := range events {
		if err != nil {
			return err
		}
		if e.Type == client.EventStale { // it passes all filters, so scripts must not get it as a line
			_, _ = printf(a.Err, "warning: %s\n", e.Message)
			continue
		}

		switch a.output {
		case "json", "jsonl", "yaml":
			err = a.encodeStreamed(a.Out, e)
		case "name":
			_, err = fmt.Fprintln(a.Out, e.ID)
		default:
			_, err = printf(a.Out, "%s  %-20s  %s\n", a.stamp(e.At), e.Type, e.Message)
		}
		if err != nil || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

func healthCommand(a *app) *cobra.Command {
	var ready bool
	cmd := &cobra.Command{
		Use: "health", Short: "Check a node's liveness or readiness, for container health checks", Args: exactly(0),
		Example: "  paceline health\n  paceline health --ready\n  paceline health --ready -e 10.0.0.1:7700",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(a.endpoints) == 0 && a.Env("PACELINE_ENDPOINTS") == "" {
				a.endpoints = ownEndpoint(a.Env("PACELINE_API_ADDR"))
			}
			c, err := a.client()
			if err != nil {
				return err
			}
			defer c.Close()
			ctx, cancel := context.WithTimeout(cmd.Context(), healthTime)
			defer cancel()
			path := "/livez"
			if ready {
				path = "/readyz"
			}
			if _, err := c.Raw(ctx, http.MethodGet, path, nil, client.Once()); err != nil {
				return err
			}
			return a.said("ok")
		},
	}
	cmd.Flags().BoolVar(&ready, "ready", false, "also check that the node is ready to serve")
	return cmd
}

// ownEndpoint is where the node of the same container listens: its own
// address, or loopback when it listens on all.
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

func apiCommand(a *app) *cobra.Command {
	var data string
	var headers []string
	var include bool
	cmd := a.verb("api METHOD PATH", "Send a raw request to the API",
		"paceline api GET /v1/cluster\npaceline api POST /v1/groups/web/scale -d '{\"desired\":3}'\npaceline api PUT /v1/templates/web -d @web.json -i", exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			if !strings.HasPrefix(args[1], "/") {
				return usagef("PATH must start with /, not %q", args[1])
			}
			var opts []client.Option
			for _, h := range headers {
				name, value, ok := strings.Cut(h, ":")
				if !ok {
					return usagef("--header must be 'Name: value', not %q", h)
				}
				opts = append(opts, client.WithHeader(strings.TrimSpace(name), strings.TrimSpace(value)))
			}
			body := []byte(data)
			if file, ok := strings.CutPrefix(data, "@"); ok {
				var err error
				if body, err = a.readValue(file); err != nil {
					return err
				}
			}
			answer, err := c.Raw(ctx, strings.ToUpper(args[0]), args[1], body, opts...)
			if err != nil {
				return err
			}
			return a.answer(answer, include)
		})
	cmd.Flags().StringVarP(&data, "data", "d", "", "request body; @FILE reads a file, @- reads standard input")
	cmd.Flags().StringArrayVarP(&headers, "header", "H", nil, "request header as 'Name: value' (repeatable)")
	cmd.Flags().BoolVarP(&include, "include", "i", false, "also print the response's status, index, serving node and age")
	methods := fixedNames(http.MethodGet, http.MethodPut, http.MethodPost, http.MethodPatch, http.MethodDelete)
	return a.live(cmd, methods, fixedNames())
}

func (a *app) answer(r *client.Answer, include bool) error {
	if include {
		_, _ = printf(a.Err, "status %d, index %d, served by %s, %s old, revision %d\n", r.Status, r.Index, r.ServedBy, r.Stale, r.Revision)
	}
	if a.output == "yaml" || strings.Contains(r.ContentType, "json") {
		if len(r.Body) == 0 {
			return nil
		}
		return a.encodeRaw(a.Out, r.Body)
	}
	_, err := a.dataOut().Write(r.Body)
	return err
}

// build is what `paceline version` tells.
type build struct {
	Version  string `json:"version"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

func versionCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version of this binary", Args: exactly(0),
		Example: "  paceline version\n  paceline version -o json",
		RunE: func(*cobra.Command, []string) error {
			if err := a.checkOutput(); err != nil {
				return err
			}
			b := build{a.Version, runtime.Version(), runtime.GOOS + "/" + runtime.GOARCH}
			if a.forPrograms() {
				return a.encodeLine(a.Out, b)
			}
			_, err := printf(a.Out, "paceline %s (%s, %s)\n", b.Version, b.Go, b.Platform)
			return err
		},
	}
}

// addVersionFlag makes `paceline --version` the same as `paceline version`. Cobra's own flag would ignore -o.
func addVersionFlag(a *app, root *cobra.Command) {
	wanted := root.Flags().Bool("version", false, "print the version of this binary")
	otherwise := root.RunE
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if *wanted && len(args) == 0 {
			return versionCommand(a).RunE(cmd, args)
		}
		return otherwise(cmd, args)
	}
}
