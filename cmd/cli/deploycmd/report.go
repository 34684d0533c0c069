package deploycmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/filecmd"
	"github.com/pacelinehq/paceline/cmd/cli/groupcmd"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/templateflags"
	"github.com/pacelinehq/paceline/cmd/cli/trafficcmd"
	"github.com/pacelinehq/paceline/fsm"
)

// printRoute says where clients reach a new public service without HTTPS.
func (d *deployment) printRoute(ctx context.Context, s *fsm.Service) error {
	isShared := func(l fsm.Listener) bool { return l.Port == 0 }
	nodes, err := command.AllPages(ctx, d.c.ListNodes)
	if err != nil || !slices.ContainsFunc(s.WithDefaults().Listeners, isShared) { // the deploy has succeeded either way
		return d.out.Say("every node routes to this group: %s", groupcmd.Routes(s))
	}
	return d.out.Say("every node routes to this group: %s (%s)", groupcmd.Routes(s), DescribeSharedPorts(nodes))
}

// printCurl prints a command that tries a new service, if there is one.
func (d *deployment) printCurl(ctx context.Context, s *fsm.Service) error {
	nodes, _ := command.AllPages(ctx, d.c.ListNodes) // the deploy has succeeded either way
	if curl := CurlCommand(s, nodes); curl != "" {
		return d.out.Say("try it: %s", curl)
	}
	return nil
}

// CurlCommand returns a request for the root of a service at a node's shared port. It returns "" if no node has that port, or if
// the service needs another port, a path or a login.
func CurlCommand(s *fsm.Service, nodes []fsm.Node) string {
	isShared := func(l fsm.Listener) bool { return l.Port == 0 }
	isAtSharedPort := !s.IsInternal() && !s.HasHTTPS() && slices.ContainsFunc(s.WithDefaults().Listeners, isShared)
	needsMore := s.RouteByShard != nil || len(s.PathPrefix) > 1 || s.BasicAuthSecret != ""
	k := slices.IndexFunc(nodes, func(n fsm.Node) bool { return n.Traffic != "" && n.State == fsm.NodeStateReady })
	if !isAtSharedPort || needsMore || k < 0 {
		return ""
	}

	url := "'http://" + nodes[k].Traffic + "/'"
	if len(s.Hosts) == 0 {
		return "curl " + url
	}
	host := strings.Replace(cmp.Or(s.CanonicalHost, s.Hosts[0]), "*", "www", 1)
	return "curl -H 'Host: " + host + "' " + url
}

// missingKeyspace returns the name of the keyspace by which a service routes, if that keyspace does not exist. It returns ""
// otherwise, also if the read fails.
func (d *deployment) missingKeyspace(ctx context.Context, s *fsm.Service) string {
	if s == nil || s.RouteByShard == nil {
		return ""
	}

	_, err := d.c.GetKeyspace(ctx, s.RouteByShard.Keyspace, command.Strong)
	if err == nil || client.CodeOf(err) != fsm.NotFound {
		return ""
	}
	return s.RouteByShard.Keyspace
}

// DescribeSharedPorts names the ports of the nodes' shared listeners.
func DescribeSharedPorts(nodes []fsm.Node) string {
	const mostListed = 3

	exampleOf := map[string]string{} // by port, a node that has it
	for _, n := range slices.Backward(nodes) {
		if _, port, err := net.SplitHostPort(n.Traffic); err == nil && n.State != fsm.NodeStateDown {
			exampleOf[port] = n.Name
		}
	}

	ports := slices.Sorted(maps.Keys(exampleOf))
	switch {
	case len(ports) == 0:
		return "but no node has a shared port; start them with --traffic-addr"
	case len(ports) == 1:
		return "the shared port is " + ports[0]
	case len(ports) > mostListed:
		return "the shared port differs by node; see: paceline node list -o wide"
	}

	for k, port := range ports {
		ports[k] = port + " on " + exampleOf[port]
	}
	return "the shared port is " + strings.Join(ports, ", ")
}

// warnOfImage warns of an image's ignored HEALTHCHECK, and of its VOLUME paths that have no volume. If no node could inspect the
// image yet, it records that for warnOfFetchedImage. The report may be nil.
func (d *deployment) warnOfImage(report *client.ImageReport) {
	d.imageIsUnknown = report != nil && !report.Known
	if report == nil {
		return
	}

	if report.IgnoredHealthCheck {
		d.out.Notef("note: the image's HEALTHCHECK is ignored; to use it, deploy with --image-defaults")
	}
	filecmd.WarnOfImageVolumes(d.out, d.name, "deploy", report)
}

// warnOfFetchedImage prints the warnings about an image that no node had when the deploy began, and that the rollout has pulled
// since.
func (d *deployment) warnOfFetchedImage(ctx context.Context) {
	if !d.imageIsUnknown {
		return
	}

	report, err := d.c.GroupImage(ctx, d.name, command.Strong)
	if err == nil { // the deploy has succeeded either way
		d.warnOfImage(report)
	}
}

// plan prints the changes of a deploy with --dry-run.
func (d *deployment) plan(ctx context.Context, opts []client.Option) error {
	req := client.DeployPlanRequest{Template: d.template, Group: d.group, Upload: d.upload.Artifact, MountedUploads: d.mounted}
	plan, err := d.c.PlanDeploy(ctx, d.name, req, opts...)
	if err != nil {
		return err
	}

	for _, i := range plan.Items {
		filecmd.WarnIfUnlaunchable(d.out, i)
		d.warnOfImage(i.Image)
	}

	hasEffect := func(i fsm.PlanItem) bool { return i.Result != fsm.PlanUnchanged }
	if slices.ContainsFunc(plan.Items, hasEffect) {
		return filecmd.ShowDiff(d.out, plan, "dry run: nothing was uploaded or changed")
	}
	return filecmd.ShowDiff(d.out, plan, "dry run: no settings would change")
}

// printPrivateServices prints a group's internal service if the group is new or --internal is given, and its links if the flags
// change them.
func (d *deployment) printPrivateServices(ctx context.Context, cmd *cobra.Command, g *fsm.Group) error {
	if d.before == nil || cmd.Flags().Changed("internal") {
		if err := groupcmd.PrintInternal(d.out, g); err != nil {
			return err
		}
	}
	if !templateflags.ChangesLinks(cmd) {
		return nil
	}
	return groupcmd.PrintLinks(ctx, d.out, d.c, g)
}

func httpsWaitFlag(cmd *cobra.Command) {
	cmd.Flags().Duration("https-wait", 2*time.Minute, "how long to wait for new certificates after the rollout; 0 does not wait")
}

// hostsToAwait returns the hosts whose certificates the deploy waits for: new hosts, all hosts if the certificates' source has
// changed, and with --https also hosts that still lack one. It warns at once of obstacles to HTTPS.
func (d *deployment) hostsToAwait(ctx context.Context, cmd *cobra.Command, g *fsm.Group) (hosts []string) {
	if !g.Service.HasHTTPS() {
		return nil
	}
	var old *fsm.Service
	if d.before != nil {
		old = d.before.Service
	}
	hasNewSource := !old.HasHTTPS() || old.HTTPS.Secret != g.Service.HTTPS.Secret
	hasHTTPSFlag := cmd.Flags().Changed("https") || cmd.Flags().Changed("https-secret") || d.hasHostFlag

	certs, err := trafficcmd.CertificatesOf(ctx, d.c, g.Name)
	d.out.WarnUnchecked(err)
	trafficcmd.WarnOfCertificates(d.out, certs)

	for _, host := range g.Service.Hosts {
		isServed := func(c client.Certificate) bool {
			return c.Host == host && trafficcmd.HasCertificate(&c) && len(c.ServedBy) > 0
		}
		if hasNewSource || !slices.Contains(old.Hosts, host) || (hasHTTPSFlag && !slices.ContainsFunc(certs, isServed)) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// awaitCertificates waits up to --https-wait for the hosts' certificates, after a successful rollout. It prints each host's result,
// except for the first failure, which it returns.
func (d *deployment) awaitCertificates(ctx context.Context, cmd *cobra.Command, hosts []string) error {
	limit, _ := cmd.Flags().GetDuration("https-wait")
	if len(hosts) == 0 || limit <= 0 {
		return nil
	}

	w := &trafficcmd.CertificateWait{Out: d.out, Read: func(ctx context.Context) ([]client.Certificate, error) {
		certs, err := trafficcmd.CertificatesOf(ctx, d.c, d.name)
		return slices.DeleteFunc(certs, func(c client.Certificate) bool { return !slices.Contains(hosts, c.Host) }), err
	}}
	certs, err := w.Run(ctx, limit)
	if err != nil {
		return err
	}

	var failures []*client.Problem
	for _, c := range certs {
		switch {
		case !trafficcmd.HasCertificate(&c):
			failures = append(failures, trafficcmd.ErrNoCertificate(d.out, &c))
		case len(c.ServedBy) == 0:
			failures = append(failures, trafficcmd.ErrNotServed(&c))
		default:
			d.printServed(&c)
			trafficcmd.WarnOfLoneCertificate(ctx, d.out, d.c, &c)
		}
	}
	if len(failures) == 0 {
		return nil
	}

	for _, p := range failures[1:] {
		trafficcmd.WarnOf(d.out, p)
	}
	failures[0].Detail = fmt.Sprintf("group %s is deployed and stays so; %s", d.name, failures[0].Detail)
	return failures[0]
}

// printServed reports that a host's certificate is ready, and how many nodes serve it.
func (d *deployment) printServed(c *client.Certificate) {
	out := d.out.Stdout
	if !d.out.ForPeople() { // standard output has the rollout
		out = d.out.Stderr
	}

	how := "issued"
	if c.Secret != "" {
		how = "imported from secret " + c.Secret
	}
	_, _ = output.Printf(out, "certificate for %s %s; %s\n", c.Host, how, trafficcmd.ServedBy(c))
}
