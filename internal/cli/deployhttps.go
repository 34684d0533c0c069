package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func httpsWaitFlag(cmd *cobra.Command) {
	cmd.Flags().Duration("https-wait", 2*time.Minute, "how long to wait for new certificates after the rollout; 0 does not wait")
}

// hostsToAwait prints at once what is in the way of HTTPS, and returns the hosts whose certificates the deploy
// reports: those that it adds or gives another source, and with --https also those that still lack one.
func (d *deployment) hostsToAwait(ctx context.Context, cmd *cobra.Command, g *fsm.Group) (hosts []string) {
	if !g.Service.HasHTTPS() {
		return nil
	}
	var old *fsm.Service
	if d.before != nil {
		old = d.before.Service
	}
	hasNewSource := !old.HasHTTPS() || old.HTTPS.Secret != g.Service.HTTPS.Secret
	isAsked := cmd.Flags().Changed("https") || cmd.Flags().Changed("https-secret")

	certs, err := certificatesOf(ctx, d.c, g.Name)
	d.warnUntold(err)
	d.warnOfCertificates(certs)

	for _, host := range g.Service.Hosts {
		isServed := func(c client.Certificate) bool { return c.Host == host && hasCertificate(&c) && len(c.ServedBy) > 0 }
		if hasNewSource || !slices.Contains(old.Hosts, host) || (isAsked && !slices.ContainsFunc(certs, isServed)) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// awaitCertificates runs after a successful rollout. It reports each host, and returns the first failure.
func (d *deployment) awaitCertificates(ctx context.Context, cmd *cobra.Command, hosts []string) error {
	limit, _ := cmd.Flags().GetDuration("https-wait")
	if len(hosts) == 0 || limit <= 0 {
		return nil
	}

	w := &certificateWait{app: d.app, read: func(ctx context.Context) ([]client.Certificate, error) {
		certs, err := certificatesOf(ctx, d.c, d.name)
		return slices.DeleteFunc(certs, func(c client.Certificate) bool { return !slices.Contains(hosts, c.Host) }), err
	}}
	certs, err := w.run(ctx, limit)
	if err != nil {
		return err
	}

	var failures []*client.Problem
	for _, c := range certs {
		switch {
		case !hasCertificate(&c):
			failures = append(failures, d.errNoCertificate(&c))
		case len(c.ServedBy) == 0:
			failures = append(failures, errNotServed(&c))
		default:
			d.printServed(&c)
			d.warnOfLoneCertificate(ctx, d.c, &c)
		}
	}
	if len(failures) == 0 {
		return nil
	}

	for _, p := range failures[1:] {
		d.warnOf(p)
	}
	failures[0].Detail = fmt.Sprintf("group %s is deployed and stays so; %s", d.name, failures[0].Detail)
	return failures[0]
}

func (d *deployment) printServed(c *client.Certificate) {
	out := d.Out
	if !d.human() { // standard output has the rollout
		out = d.Err
	}

	how := "issued"
	if c.Secret != "" {
		how = "imported from secret " + c.Secret
	}
	_, _ = printf(out, "certificate for %s %s; %s\n", c.Host, how, servedBy(c))
}
