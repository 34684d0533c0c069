// Package trafficcmd has the commands service, session and certificate.
package trafficcmd

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

var serviceView = output.NewView([]output.Column[client.ServiceSummary]{
	{Title: "SERVICE", Cell: func(s *client.ServiceSummary) string { return s.Group }},
	{Title: "PASSING", Cell: func(s *client.ServiceSummary) string { return strconv.Itoa(s.Passing) }},
	{Title: "ENDPOINTS", Cell: func(s *client.ServiceSummary) string { return strconv.Itoa(s.Endpoints) }},
	{Title: "DRAINING", Wide: true, Cell: func(s *client.ServiceSummary) string { return strconv.Itoa(s.Draining) }},
	{Title: "LISTENERS", Cell: func(s *client.ServiceSummary) string { return output.Dash(listenersOf(s)) }},
	{Title: "HOSTS", Cell: func(s *client.ServiceSummary) string { return output.Dash(hostsOf(s)) }},
	{Title: "PATH", Wide: true, Cell: func(s *client.ServiceSummary) string { return output.Dash(s.PathPrefix) }},
	{Title: "INDEX", Cell: func(s *client.ServiceSummary) string { return strconv.FormatUint(s.Index, 10) }},
})

// hostsOf lists the hosts of a service; for an internal one, the variables that a link sets.
func hostsOf(s *client.ServiceSummary) string {
	if s.Internal != nil {
		return LinkedAddress(s.Group, s.Internal)
	}
	if s.HTTPS {
		return HTTPSURLs(s.Hosts, "")
	}
	return strings.Join(s.Hosts, ",")
}

func listenersOf(s *client.ServiceSummary) string {
	if s.Internal != nil {
		return fmt.Sprintf("internal %s:%d", s.Internal.Protocol, s.Internal.Port)
	}

	list := make([]string, len(s.Listeners))
	for i, l := range s.Listeners {
		list[i] = l.Protocol
		if l.Port > 0 {
			list[i] += ":" + strconv.Itoa(l.Port)
		}
	}
	return strings.Join(list, ",")
}

var endpointView = output.View[client.ServiceEndpoint]{
	Name: func(e *client.ServiceEndpoint) string { return e.Address },
	Columns: []output.Column[client.ServiceEndpoint]{
		{Title: "INSTANCE", Cell: func(e *client.ServiceEndpoint) string { return e.Instance }},
		{Title: "ADDRESS", Cell: func(e *client.ServiceEndpoint) string { return output.Dash(e.Address) }},
		{Title: "HEALTH", Cell: healthOf},
		{Title: "TRAFFIC", IsOptional: true, Cell: func(e *client.ServiceEndpoint) string { return string(e.Traffic) }},
		{Title: "NODE", Cell: func(e *client.ServiceEndpoint) string { return e.Node }},
		{Title: "ZONE", Cell: func(e *client.ServiceEndpoint) string { return output.Dash(e.Zone) }},
		{Title: "WEIGHT", Wide: true, Cell: func(e *client.ServiceEndpoint) string { return strconv.Itoa(e.Weight) }},
		{Title: "INCARNATION", Wide: true, Cell: func(e *client.ServiceEndpoint) string { return strconv.Itoa(e.Incarnation) }},
	},
}

func healthOf(e *client.ServiceEndpoint) string {
	if e.Draining && e.Traffic != fsm.CheckFailing {
		return "draining"
	}
	return string(e.Health)
}

// ServiceCommand makes `paceline service`.
func ServiceCommand(env *command.Env) *cobra.Command {
	return command.Noun("service", "Discover services and their endpoints", serviceList(env), serviceGet(env), serviceWatch(env))
}

func serviceList(env *command.Env) *cobra.Command {
	return command.WithWatch(command.ListAll(env, "list", "List services", "paceline service list\npaceline service list -o wide --watch",
		serviceView, (*client.Client).Services))
}

// endpointFlags choose among a service's endpoints.
type endpointFlags struct {
	passing bool
	zone    string
	limit   int
}

func (f *endpointFlags) add(c *cobra.Command) {
	c.Flags().BoolVar(&f.passing, "passing", false, "only show endpoints that are healthy and not draining")
	c.Flags().StringVar(&f.zone, "zone", "", "only show endpoints in this zone")
	c.Flags().IntVar(&f.limit, "limit", 0, "maximum number of results; healthy ones come first")
}

func (f *endpointFlags) options() []client.Option {
	opts := []client.Option{client.WithFilter("zone", f.zone)}
	if f.passing {
		opts = append(opts, client.WithPassing())
	}
	if f.limit > 0 {
		opts = append(opts, client.WithLimit(f.limit))
	}
	return opts
}

func serviceGet(env *command.Env) *cobra.Command {
	var f endpointFlags
	var watch *bool
	cmd := env.Verb("get NAME", "Show a service's endpoints",
		"paceline service get web\npaceline service get web --passing -o name   # one address per line", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			return showService(ctx, env.Out, c, args[0], &f, *watch)
		})
	f.add(cmd)
	watch = command.WatchFlag(cmd)
	return env.Complete(cmd, command.GroupNames)
}

func serviceWatch(env *command.Env) *cobra.Command {
	var f endpointFlags
	cmd := env.Verb("watch NAME", "Watch a service's endpoints until interrupted", "paceline service watch web\npaceline service watch web --passing -o jsonl", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			return showService(ctx, env.Out, c, args[0], &f, true)
		})
	f.add(cmd)
	return env.Complete(cmd, command.GroupNames)
}

// showService shows a service's endpoints; with watch, again after each change.
func showService(ctx context.Context, out *output.Printer, c *client.Client, name string, f *endpointFlags, watch bool) error {
	read := func(ctx context.Context, opts ...client.Option) (*client.ServiceView, error) {
		return c.Service(ctx, name, append(f.options(), opts...)...)
	}
	return command.Watch(ctx, out, watch, read, func(w io.Writer, v *client.ServiceView) error {
		switch out.Format {
		case "json", "yaml", "jsonl":
			return out.EncodeTo(w, v)
		case "name":
			return output.WriteRows(out, w, endpointView, v.Endpoints)
		}

		var head output.Details
		head.Add("service", v.Group)
		head.Add("urls", serviceURLs(ctx, c, v.Group))
		head.Add("index", strconv.FormatUint(v.Index, 10))
		if _, err := fmt.Fprintln(w, head.String()); err != nil {
			return err
		}
		return output.WriteTable(out, w, endpointView, v.Endpoints)
	})
}

// serviceURLs returns the HTTPS URLs of a group's service; "" if it has none, or the token cannot read the group.
func serviceURLs(ctx context.Context, c *client.Client, group string) string {
	g, err := c.GetGroup(ctx, group)
	if err != nil || !g.Service.HasHTTPS() {
		return ""
	}
	return HTTPSURLs(g.Service.Hosts, g.Service.PathPrefix)
}

// HTTPSURLs returns the URLs of hosts that are served over HTTPS.
func HTTPSURLs(hosts []string, pathPrefix string) string {
	urls := make([]string, len(hosts))
	for k, host := range hosts {
		urls[k] = "https://" + host + pathPrefix
	}
	return strings.Join(urls, ",")
}

// ExampleLink returns a link to a group, and how --link spells it.
func ExampleLink(group string) (link fsm.Link, flag string) {
	if group[0] <= '9' { // a variable cannot begin with a digit
		return fsm.Link{Group: group, As: "NAME"}, group + "=NAME"
	}
	return fsm.Link{Group: group}, group
}

// LinkedAddress returns the address of an internal service as a linked program reads it, such as "$API_URL".
func LinkedAddress(group string, to *fsm.InternalListener) string {
	link, _ := ExampleLink(group)
	if to.Protocol == fsm.ProtocolTCP {
		return fmt.Sprintf("$%s_HOST:$%[1]s_PORT", link.Prefix())
	}
	return "$" + link.Prefix() + "_URL"
}
