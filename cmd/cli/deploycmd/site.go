package deploycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/trafficcmd"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/siteurl"
)

const termsURL = "https://letsencrypt.org/repository/"

// askForTerms has the user accept the terms of Let's Encrypt, if the cluster has no CA.
func (s *setup) askForTerms(ctx context.Context) error {
	status, err := s.c.ACME(ctx, command.Strong)
	switch {
	case err != nil, status.Configured, s.folder.HasACME():
		return err
	case s.isDryRun:
		s.env.Out.Notef("a deploy needs you to accept the terms of Let's Encrypt: %s", termsURL)
		return nil
	}

	const otherCA = "for another CA, first run: paceline certificate configure --acme-directory URL"
	if !s.acceptsTerms {
		accepts, err := s.agrees(ctx, "do you accept the terms of Let's Encrypt, which issues the certificates ("+termsURL+")", "--accept-terms; "+otherCA)
		if err != nil {
			return err
		}
		if !accepts {
			return exit.Usagef("nothing was changed: HTTPS needs a CA").WithHint(otherCA)
		}
	}

	s.lacksCA = true
	return nil
}

// configureCA makes Let's Encrypt the CA of a cluster that has none. It checks that again, because an admin may have chosen one during the build.
func (s *setup) configureCA(ctx context.Context) error {
	status, err := s.c.ACME(ctx, command.Strong)
	if err != nil || status.Configured {
		return err
	}

	_, err = s.c.ConfigureACME(ctx, client.ACMERequest{})
	if client.CodeOf(err) == fsm.Forbidden {
		return exit.Usagef("nothing was changed: the cluster has no CA, and only an admin can accept its terms").
			WithHint("have an admin run this once: paceline certificate configure --acme-email ADDRESS")
	}
	return err
}

// checkDNS names the records that the hosts lack. It stops for a host without any, because the CA's check would fail, and delay the next one.
func (s *setup) checkDNS(ctx context.Context) error {
	addresses := siteAddresses(ctx, s.env, s.c)
	var absent []string
	for _, host := range s.hosts {
		found, err := s.env.LookUp(ctx, host)
		failure, _ := errors.AsType[*net.DNSError](err)
		missing, foreign := without(addresses, found), without(found, addresses)

		switch {
		case failure != nil && failure.IsNotFound:
			absent = append(absent, records(host, addresses))
		case err != nil:
			s.env.Out.Notef("warning: cannot check the DNS records of %s: %v", host, err)
		case len(missing) > 0 && len(missing) == len(addresses):
			s.env.Out.NoteLines("note: %s leads to %s; unless that is your CDN or load balancer, use these DNS records instead:\n%s", host, listOf(found), records(host, missing))
		case len(missing) > 0:
			s.env.Out.NoteLines("note: %s lacks these DNS records:\n%s", host, records(host, missing))
		}
		if len(foreign) > 0 && len(missing) < len(addresses) {
			s.env.Out.Notef("note: %s also leads to %s; the CA may ask there, so remove each record that does not lead to a node", host, listOf(foreign))
		}
	}
	if len(absent) == 0 {
		return nil
	}

	problem := "DNS has no address for the host yet; add these records:\n" + strings.Join(absent, "\n")
	switch {
	case s.isDryRun, s.ignoresDNS:
		s.env.Out.NoteLines("warning: %s", problem)
		return nil
	case !s.env.In.CanPrompt():
		return exit.Usagef("nothing was changed: %s", problem).WithHint("to deploy before they exist, add --https-wait 0")
	}

	// It does not look again, because this machine's resolver remembers that the name was missing, and the CA's does not.
	s.env.Out.NoteLines("%s", problem)
	_, err := s.env.In.Ask(ctx, "press Enter when they exist:")
	return err
}

func without(addresses, others []netip.Addr) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(addresses), func(a netip.Addr) bool { return slices.Contains(others, a) })
}

// records returns the lines of a zone file that lead a host to some addresses.
func records(host string, addresses []netip.Addr) string {
	var lines []string
	for _, address := range addresses {
		kind := "AAAA"
		if address.Is4() {
			kind = "A"
		}
		lines = append(lines, fmt.Sprintf("  %s.  %s  %s", host, kind, address))
	}
	return cmp.Or(strings.Join(lines, "\n"), "  "+host+".  A  (the public address of each node)")
}

// siteAddresses returns the addresses at which visitors probably reach the nodes. The nodes know only their private ones, so the
// machines of the login come first.
func siteAddresses(ctx context.Context, env *command.Env, c *client.Client) (addresses []netip.Addr) {
	for _, m := range env.OuterMachines(ctx) {
		addresses = append(addresses, m.Address)
	}

	if len(addresses) == 0 {
		nodes, _ := command.AllPages(ctx, c.ListNodes) // they only improve the advice
		for _, n := range nodes {
			if at, err := netip.ParseAddrPort(cmp.Or(n.HTTP, n.HTTPS, n.Traffic)); err == nil && n.State == fsm.NodeStateReady {
				addresses = append(addresses, at.Addr())
			}
		}
	}
	return slices.Compact(addresses)
}

// printURL says where clients reach a public HTTP service. It omits a host that has no certificate, which other messages explain.
func (g *folderGroup) printURL(ctx context.Context, env *command.Env) error {
	s := g.after.Service
	if !s.HasHTTPS() && !siteurl.HasOwnPort(s) {
		return g.printCurl(ctx, s)
	}

	var cluster siteurl.Cluster
	cluster.Nodes, _ = command.AllPages(ctx, g.c.ListNodes) // the deploy has succeeded either way
	if s.HasHTTPS() {
		certs, _ := trafficcmd.CertificatesOf(ctx, g.c, g.name) // likewise
		cluster.HasCertificate = func(host string) bool {
			return slices.ContainsFunc(certs, func(c client.Certificate) bool { return c.Host == host && len(c.ServedBy) > 0 })
		}
	}
	if len(s.Hosts) == 0 {
		cluster.OuterAddress = firstAddressUp(env.OuterMachines(ctx), cluster.Nodes)
	}

	url, keyLocation := cluster.Of(s), siteurl.KeyLocation(s)
	switch {
	case url == "":
		return nil
	case keyLocation != "":
		return g.out.Say("%s is at %s (each request needs its key in %s)", g.name, url, keyLocation)
	}
	return g.out.Say("%s is at %s", g.name, url)
}

// firstAddressUp returns the address of the first machine whose node is not known to be down; "" if there is none.
func firstAddressUp(machines []command.OuterMachine, nodes []fsm.Node) string {
	for _, m := range machines {
		isDown := slices.ContainsFunc(nodes, func(n fsm.Node) bool { return n.Name == m.Node && n.State == fsm.NodeStateDown })
		if !isDown {
			return m.Address.String()
		}
	}
	return ""
}
