package groupcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/trafficcmd"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// Routes describes the requests that a service accepts, such as "shop.test /api on shared,:8080".
func Routes(s *fsm.Service) string {
	if s == nil {
		return ""
	}
	if s.IsInternal() {
		return "internal :" + s.Internal.String()
	}
	if s.HasHTTPS() {
		return httpsRoutes(s)
	}
	full := s.WithDefaults()
	tcp, http, hasShared := []string{}, []string{}, false
	for _, l := range full.Listeners {
		switch {
		case l.TargetPort != 0:
			tcp = append(tcp, fmt.Sprintf(":%d:%d/tcp", l.Port, l.TargetPort))
		case l.Protocol == fsm.ProtocolTCP:
			tcp = append(tcp, fmt.Sprintf(":%d/tcp", l.Port))
		case l.Port == 0:
			hasShared = true
		default:
			http = append(http, fmt.Sprintf(":%d", l.Port))
		}
	}
	if hasShared && len(http) > 0 {
		http = append([]string{"shared"}, http...)
	}
	if !hasShared && len(http) == 0 {
		return strings.Join(tcp, ",")
	}
	text := "any host"
	if len(full.Hosts) > 0 {
		text = strings.Join(full.Hosts, ",")
	}
	if full.PathPrefix != "" {
		text += " " + full.PathPrefix
	}
	if ports := append(http, tcp...); len(ports) > 0 {
		text += " on " + strings.Join(ports, ",")
	}
	return text
}

// describeBalancing describes how a service chooses an instance and passes requests to it.
func describeBalancing(s *fsm.Service) string {
	if s == nil {
		return ""
	}
	full := s.WithDefaults()
	text := full.Balancer.Policy
	if full.Balancer.HashOn != "" {
		text += " on " + full.Balancer.HashOn
	}
	if full.RouteByShard != nil {
		text = shardRouteSummary(full.RouteByShard)
	}
	if full.Stickiness.Strategy != fsm.StickyStateless {
		text += ", sessions " + full.Stickiness.Strategy
	}
	if full.BufferRequests {
		text += ", buffered requests"
	}
	if full.InstanceProtocol == fsm.InstanceH2C {
		text += ", h2c"
	}
	return text + siteSummary(s)
}

// shardRouteSummary describes a route in a few words.
func shardRouteSummary(r *fsm.ShardRoute) string {
	if r.Durable {
		text := "durable keys on " + r.Key
		if r.IdempotencyTTL != 0 {
			text += ", idempotency TTL " + format.Duration(r.IdempotencyTTL.Std())
		}
		if r.Senders != nil {
			text += ", messages from " + strings.Join(*r.Senders, " and ")
		}
		if r.Origins != nil {
			text += ", listeners also from " + strings.Join(*r.Origins, " and ")
		}
		if r.IdentityCookies != nil {
			text += ", identity cookies " + strings.Join(*r.IdentityCookies, " and ")
		}
		return text
	}
	if r.Key == "" {
		return "by shard of " + r.Keyspace
	}
	return "by shard of " + r.Keyspace + " on " + r.Key
}

// groupRoutes says briefly how a group is reached: by which requests, or through which variables of a link.
func groupRoutes(g *fsm.Group) string {
	if !g.Service.IsInternal() {
		return Routes(g.Service)
	}
	return Routes(g.Service) + " as " + trafficcmd.LinkedAddress(g.Name, g.Service.Internal)
}

// PrintInternal says where an internal service listens, and how other groups reach it.
func PrintInternal(out *output.Printer, g *fsm.Group) error {
	if !out.ForPeople() || !g.Service.IsInternal() {
		return nil
	}

	listener := g.Service.Internal
	link, flag := trafficcmd.ExampleLink(g.Name)
	return errors.Join(
		out.Say("%s is internal: every node serves it on 127.0.0.1:%s (or its --internal-addr) and to its containers", g.Name, listener),
		out.Say("to give another group %s: paceline deploy GROUP --link %s", strings.Join(link.Variables(listener), ", "), flag),
	)
}

// PrintLinks lists the variables that a group's instances get from links. It omits templates and groups that the token cannot read.
func PrintLinks(ctx context.Context, out *output.Printer, c *client.Client, g *fsm.Group) error {
	if !out.ForPeople() {
		return nil
	}
	t, err := c.GetTemplateVersion(ctx, g.Template, g.Version)
	if err != nil {
		return nil
	}

	for _, l := range t.Links {
		text := "linked to " + l.Group
		target, err := c.GetGroup(ctx, l.Group)
		if err == nil && target.Service.IsInternal() {
			listener := target.Service.Internal
			text += fmt.Sprintf(" (port %s): %s", listener, strings.Join(l.Variables(listener), ", "))
		}
		if err := out.Say("%s", text); err != nil {
			return err
		}
	}
	return nil
}

// httpsRoutes describes a service with HTTPS by its URLs and its dedicated ports.
func httpsRoutes(s *fsm.Service) string {
	text := trafficcmd.HTTPSURLs(s.Hosts, s.PathPrefix)
	for _, port := range s.OwnPorts() {
		text += fmt.Sprintf(",:%d", port)
	}
	return text
}

// siteSummary describes a service's access rules and compression, as a suffix that begins with a comma.
func siteSummary(s *fsm.Service) (text string) {
	if len(s.AllowFrom) > 0 {
		text += ", listed addresses only"
	}
	if s.BasicAuthSecret != "" {
		text += ", passwords in " + s.BasicAuthSecret
	}
	if s.Compress {
		text += ", compressed"
	}
	return text
}

// WarnOfUnreachedNodes names the nodes that may not have learned a group's access rules.
func WarnOfUnreachedNodes(ctx context.Context, out *output.Printer, c *client.Client, g *fsm.Group) {
	if !g.Service.IsRestricted() {
		return
	}
	cluster, err := c.Cluster(ctx)
	if err != nil {
		out.WarnUnchecked(err)
		return
	}

	unreached := cluster.Away
	for _, m := range cluster.Members {
		if m.Status != "alive" {
			unreached = append(unreached, m.Name)
		}
	}
	if len(unreached) > 0 {
		out.NoteLines("warning: the cluster cannot reach %s; until it can, a proxy that still runs there serves group %s by its earlier access rules",
			strings.Join(unreached, ", "), g.Name)
	}
}
