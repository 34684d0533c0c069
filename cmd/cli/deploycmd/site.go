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
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/logins"
	"github.com/pacelinehq/paceline/cmd/cli/trafficcmd"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	lookupTimeout = 5 * time.Second
	termsURL      = "https://letsencrypt.org/repository/"
)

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

// configureCA makes Let's Encrypt the CA of a cluster that has none. It asks again, because the build may have taken long.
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
		found, err := lookUp(ctx, s.env, host)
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

func lookUp(ctx context.Context, env *command.Env, host string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	found, err := env.Resolver.LookupNetIP(ctx, "ip", host)
	for k := range found {
		found[k] = found[k].Unmap()
	}
	return found, err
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
	if login, _ := env.Cluster.Login(); login != nil { // the command has connected, so it can be read
		for _, m := range login.Machines {
			addresses = append(addresses, outerAddress(ctx, env, m))
		}
	}

	if len(addresses) == 0 {
		nodes, _ := command.AllPages(ctx, c.ListNodes) // they only improve the advice
		for _, n := range nodes {
			if at, err := netip.ParseAddrPort(cmp.Or(n.HTTP, n.HTTPS, n.Traffic)); err == nil && n.State == fsm.NodeStateReady {
				addresses = append(addresses, at.Addr())
			}
		}
	}
	return slices.Compact(slices.DeleteFunc(addresses, func(a netip.Addr) bool { return !a.IsValid() }))
}

// outerAddress returns a machine's public address, or else the one at which ssh reaches it, as behind a cloud's NAT.
func outerAddress(ctx context.Context, env *command.Env, m logins.Machine) netip.Addr {
	if m.Address.IsGlobalUnicast() && !m.Address.IsPrivate() {
		return m.Address
	}
	if address, err := netip.ParseAddr(m.SSH.Host); err == nil {
		return address
	}
	if found, _ := lookUp(ctx, env, m.SSH.Host); len(found) > 0 { // an alias of ssh has none
		return found[0]
	}
	return m.Address
}

// printURL says where clients reach a public HTTP service. It omits a host that has no certificate, which other messages explain.
func (g *folderGroup) printURL(ctx context.Context, env *command.Env) error {
	s := g.after.Service
	hosts := slices.DeleteFunc(slices.Clone(s.Hosts), func(host string) bool { return strings.HasPrefix(host, "*") })
	if s.CanonicalHost != "" {
		hosts = []string{s.CanonicalHost}
	}
	own := slices.IndexFunc(s.Listeners, func(l fsm.Listener) bool { return l.Port != 0 && l.Protocol != fsm.ProtocolTCP })

	switch {
	case s.HasHTTPS():
		return g.printSecureURL(ctx, hosts)
	case own < 0:
		return g.printCurl(ctx, s)
	case len(s.Hosts) == 0:
		for _, address := range siteAddresses(ctx, env, g.c) {
			hosts = append(hosts, address.String())
		}
	}
	if len(hosts) == 0 {
		return nil
	}
	return g.sayURL("http", net.JoinHostPort(hosts[0], fmt.Sprint(s.Listeners[own].Port)), ":80")
}

func (g *folderGroup) printSecureURL(ctx context.Context, hosts []string) error {
	certs, _ := trafficcmd.CertificatesOf(ctx, g.c, g.name) // the deploy has succeeded either way
	k := slices.IndexFunc(certs, func(c client.Certificate) bool { return slices.Contains(hosts, c.Host) && len(c.ServedBy) > 0 })
	if k < 0 {
		return nil
	}

	port := "443"
	if n, err := g.c.GetNode(ctx, certs[k].ServedBy[0]); err == nil {
		_, port, _ = net.SplitHostPort(n.HTTPS) // it serves the certificate, so it has that listener
	}
	return g.sayURL("https", net.JoinHostPort(certs[k].Host, port), ":443")
}

func (g *folderGroup) sayURL(scheme, authority, defaultPort string) error {
	return g.out.Say("%s is at %s://%s%s", g.name, scheme, strings.TrimSuffix(authority, defaultPort), cmp.Or(g.after.Service.PathPrefix, "/"))
}
