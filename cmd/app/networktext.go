package app

import (
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/privatenet"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// describeNetwork returns the table of the machines, and the open ports.
func describeNetwork(s *privatenet.Status) string {
	var b strings.Builder
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(table, "MACHINE\tPRIVATE ADDRESS\tTUNNEL") // a Builder does not fail
	for _, m := range s.Machines {
		private, tunnel := m.PrivateAddress.String(), "no handshake yet"
		switch {
		case !hasTunnel(s):
			private, tunnel = m.Address, "-"
		case m.PublicKey == "":
			private, tunnel = "-", "its key is missing"
		case m.PrivateAddress == s.PrivateAddress:
			tunnel = "this machine"
		case !m.LastHandshake.IsZero():
			tunnel = "handshake " + format.Duration(time.Since(m.LastHandshake).Round(time.Second)) + " ago"
		}
		_, _ = fmt.Fprintf(table, "%s\t%s\t%s\n", m.Address, private, tunnel)
	}
	_ = table.Flush()

	fmt.Fprintf(&b, "\nPorts that the firewall leaves open: %s\n", strings.Trim(fmt.Sprint(s.OpenPorts), "[]"))
	if len(s.FirewallRules) > 0 {
		fmt.Fprintf(&b, "\nYour own firewall needs these rules for the tunnel:\n  %s\n", strings.Join(s.FirewallRules, "\n  "))
	}
	return b.String()
}

func hasTunnel(s *privatenet.Status) bool { return s.PrivateAddress != s.Address }

// networkSteps says what to do on which machine after machines were added.
func networkSteps(s *privatenet.Status, r privatenet.Request) string {
	if len(r.Add) == 0 {
		return ""
	}
	if len(s.MissingKeys) > 0 {
		return fmt.Sprintf("\nNext, run this on %s, and follow its output:\n  %s\n", s.MissingKeys[0], s.Command)
	}

	steps := ""
	if len(s.Machines) > 1 || strings.Contains(s.Machines[0].Address, "/") {
		steps = fmt.Sprintf("\nRun this on each other machine that has not printed the same line:\n  %s\n", s.Command)
	}
	if hasTunnel(s) {
		steps += "\nWhen \"sudo paceline network show\" has a handshake with every other machine, start the nodes, or restart them one at a time.\n"
	}
	return steps + fmt.Sprintf("This machine's node needs --advertise auto, or --advertise %s.\n", s.PrivateAddress)
}
