package trafficcmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/routing/cert/pemcert"
)

func certificateView(out *output.Printer) output.View[client.Certificate] {
	type item = client.Certificate
	return output.NewView([]output.Column[item]{
		{Title: "HOST", Cell: func(c *item) string { return c.Host }},
		{Title: "GROUPS", Cell: func(c *item) string { return output.Dash(strings.Join(c.Groups, ",")) }},
		{Title: "SOURCE", Cell: sourceOf},
		{Title: "STATE", Cell: func(c *item) string { return c.State }},
		{Title: "EXPIRES", Cell: func(c *item) string { return out.Relative(c.NotAfter) }},
		{Title: "RENEWS", Wide: true, Cell: func(c *item) string { return out.Relative(c.RenewAt) }},
		{Title: "ISSUER", Wide: true, Cell: func(c *item) string { return output.Dash(output.OneLine(c.Issuer)) }},
		{Title: "NODES", Cell: func(c *item) string { return fmt.Sprintf("%d/%d", len(c.ServedBy), len(c.ServedBy)+len(c.NotServedBy)) }},
		{Title: "NOTE", Cell: func(c *item) string {
			if c.Failure != nil {
				return output.OneLine(c.Failure.Reason)
			}
			return output.Dash(c.Progress)
		}},
	})
}

func sourceOf(c *client.Certificate) string {
	if c.Secret != "" {
		return "secret " + c.Secret
	}
	return "acme"
}

// CertificateCommand makes `paceline certificate`.
func CertificateCommand(env *command.Env) *cobra.Command {
	cmd := command.Noun("certificate", "Manage the certificates of HTTPS services", certificateList(env), certificateGet(env), certificateConfigure(env), certificateRenew(env))
	cmd.Aliases = []string{"cert"}
	return cmd
}

var certificateNames = command.ListedNames((*client.Client).ListCertificates, func(c *client.Certificate) string { return c.Host })

func certificateList(env *command.Env) *cobra.Command {
	cmd := command.ListVerb(env, "list [GROUP]", "List the HTTPS hosts with the state of their certificates",
		"paceline certificate list\npaceline certificate list web -o wide", command.Args(cobra.MaximumNArgs(1)), certificateView(env.Out),
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[client.Certificate], error) {
			return c.ListCertificates(ctx, append(opts, command.GroupFilter(args))...)
		})
	return env.Complete(command.WithWatch(cmd), command.GroupNames)
}

func certificateGet(env *command.Env) *cobra.Command {
	var wait *time.Duration
	cmd := env.Verb("get HOST", "Show a host's certificate, or why it has none",
		"paceline certificate get shop.example.com\npaceline certificate get shop.example.com --wait", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			host, err := command.ASCIIHost(args[0])
			if err != nil {
				return err
			}
			if *wait > 0 {
				return awaitHost(ctx, env.Out, c, host, "", *wait)
			}

			cert, err := c.GetCertificate(ctx, host)
			if err != nil {
				return err
			}
			return showCertificate(env.Out, cert)
		})
	wait = await.Flag(cmd, "the nodes serve the certificate (exit code 8 if the order fails)")
	return env.Complete(cmd, certificateNames)
}

func certificateRenew(env *command.Env) *cobra.Command {
	var wait *time.Duration
	cmd := env.Verb("renew HOST", "Order a host's certificate now", "paceline certificate renew shop.example.com --wait", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			host, err := command.ASCIIHost(args[0])
			if err != nil {
				return err
			}
			before, err := c.GetCertificate(ctx, host, command.Strong)
			if err != nil {
				return err
			}
			cert, err := c.RenewCertificate(ctx, host)
			if err != nil {
				return err
			}

			switch {
			case *wait > 0:
				return awaitHost(ctx, env.Out, c, cert.Host, before.Fingerprint, *wait)
			case cert.Blocked:
				return ErrNoCertificate(env.Out, cert)
			case env.Out.ForPeople():
				return env.Out.Say("ordering a certificate for %[1]s; to see the result: paceline certificate get %[1]s", cert.Host)
			}
			return showCertificate(env.Out, cert)
		})
	cmd.Long = `Order a host's certificate now, such as after fixing its DNS record.

This skips the backoff from earlier failures, but not a wait that the CA has demanded. Certificates
are renewed automatically, and CAs limit repeated orders: Let's Encrypt allows 5 per host and week.
The present certificate is served until the new one is there.`
	wait = await.Flag(cmd, "the nodes serve the new certificate (exit code 8 if the order fails)")
	return env.Complete(cmd, certificateNames)
}

func showCertificate(out *output.Printer, c *client.Certificate) error {
	if !out.ForPeople() {
		return output.Show(out, certificateView(out), c)
	}

	var lines output.Details
	lines.Add("host", c.Host)
	lines.Add("groups", strings.Join(c.Groups, ", "))
	lines.Add("source", sourceOf(c))
	lines.Add("state", c.State)
	lines.Add("progress", c.Progress)
	lines.Add("issuer", c.Issuer)
	if c.Outdated {
		lines.Add("note", "this is the previous certificate; it is served until its replacement is there")
	}
	lines.Add("expires", out.Moment(c.NotAfter))
	lines.Add("renews", out.Moment(c.RenewAt))
	lines.Add("sha256", c.Fingerprint)
	if c.Fingerprint != "" && c.State != client.CertificateUnused {
		lines.Add("nodes", ServedBy(c))
	}
	lines.Add("warning", loneCertificateWarning(c))
	addFailure(out, &lines, c.Failure)
	return lines.Print(out.Stdout)
}

// loneCertificateWarning returns a warning if a certificate's chain lacks its issuer's certificate, or "". c must include its chain,
// which lists omit.
func loneCertificateWarning(c *client.Certificate) string {
	if !pemcert.LacksIssuer([]byte(c.Chain)) {
		return ""
	}
	return fmt.Sprintf("the certificate of %s has no intermediate, so only clients that trust %s itself accept it; for a public CA, use fullchain.pem", c.Host, c.Issuer)
}

// WarnOfLoneCertificate prints [loneCertificateWarning] for a certificate from a secret. It fetches the chain, which a list's item
// lacks.
func WarnOfLoneCertificate(ctx context.Context, out *output.Printer, c *client.Client, listed *client.Certificate) {
	if listed.Secret == "" {
		return
	}
	if whole, err := c.GetCertificate(ctx, listed.Host); err == nil && loneCertificateWarning(whole) != "" {
		out.NoteLines("warning: %s", output.OneLine(loneCertificateWarning(whole)))
	}
}

// addFailure adds the lines about a failed order to a description. f may be nil.
func addFailure(out *output.Printer, lines *output.Details, f *fsm.CertificateFailure) {
	if f == nil {
		return
	}

	if f.Waiting {
		lines.Add("waiting", f.Reason)
	} else {
		lines.Add("failed", fmt.Sprintf("%s (%s, %s)", f.Reason, f.Code, out.Relative(f.At)))
	}
	lines.Add("challenge", f.Challenge)
	lines.Add("before", f.OtherChallenge)
	lines.Add("remedy", f.Remedy)
	lines.Add("retry", out.Moment(f.RetryAt))
}

// ServedBy says how many nodes serve a certificate, and which do not.
func ServedBy(c *client.Certificate) string {
	total := len(c.ServedBy) + len(c.NotServedBy)
	if total == 0 {
		return "no node serves it, because none has --https-addr"
	}

	text := fmt.Sprintf("served by %d of %s", len(c.ServedBy), format.Count(total, "node"))
	if len(c.NotServedBy) > 0 {
		text += " (not by " + strings.Join(c.NotServedBy, ", ") + ")"
	}
	return text
}

// whyMissing says why a host lacks the certificate that it should have.
func whyMissing(c *client.Certificate) string {
	if c.Failure != nil {
		return output.OneLine(c.Failure.Reason)
	}
	return cmp.Or(c.Progress, "the certificate is "+c.State)
}
