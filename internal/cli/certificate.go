package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/cert/pemcert"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func certificateView(a *app) view[client.Certificate] {
	type item = client.Certificate
	return view[item]{
		name: func(c *item) string { return c.Host },
		columns: []column[item]{
			{title: "HOST", cell: func(c *item) string { return c.Host }},
			{title: "GROUPS", cell: func(c *item) string { return dash(strings.Join(c.Groups, ",")) }},
			{title: "SOURCE", cell: sourceOf},
			{title: "STATE", cell: func(c *item) string { return c.State }},
			{title: "EXPIRES", cell: func(c *item) string { return a.relative(c.NotAfter) }},
			{title: "RENEWS", wide: true, cell: func(c *item) string { return a.relative(c.RenewAt) }},
			{title: "ISSUER", wide: true, cell: func(c *item) string { return dash(oneLine(c.Issuer)) }},
			{title: "NODES", cell: func(c *item) string { return fmt.Sprintf("%d/%d", len(c.ServedBy), len(c.ServedBy)+len(c.NotServedBy)) }},
			{title: "NOTE", cell: func(c *item) string {
				if c.Failure != nil {
					return oneLine(c.Failure.Reason)
				}
				return dash(c.Progress)
			}},
		},
	}
}

func sourceOf(c *client.Certificate) string {
	if c.Secret != "" {
		return "secret " + c.Secret
	}
	return "acme"
}

// relative formats a time as "in 5m" or "5m ago".
func (a *app) relative(t time.Time) string {
	switch {
	case t.IsZero():
		return "-"
	case t.After(a.Now()):
		return "in " + format.Age(t.Sub(a.Now()))
	}
	return a.age(t) + " ago"
}

// oneLine keeps a CA's text from posing as other lines of output.
func oneLine(text string) string {
	isControl := func(r rune) bool { return r <= ' ' || (r >= 0x7f && r <= 0x9f) }
	return strings.Join(strings.FieldsFunc(text, isControl), " ")
}

func certificateCommand(a *app) *cobra.Command {
	cmd := noun("certificate", "Manage the certificates of HTTPS services", certificateList(a), certificateGet(a), certificateConfigure(a), certificateRenew(a))
	cmd.Aliases = []string{"cert"}
	return cmd
}

func certificateNames(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
	l, err := c.ListCertificates(ctx, client.WithLimit(completionLimit))
	return namesOf(l, err, func(c *client.Certificate) string { return c.Host })
}

func certificateList(a *app) *cobra.Command {
	cmd := listVerb(a, "list [GROUP]", "List the HTTPS hosts with the state of their certificates",
		"paceline certificate list\npaceline certificate list web -o wide", checked(cobra.MaximumNArgs(1)), certificateView(a),
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[client.Certificate], error) {
			return c.ListCertificates(ctx, append(opts, groupFilter(args))...)
		})
	return a.live(watchable(cmd), groupNames)
}

func certificateGet(a *app) *cobra.Command {
	var wait *time.Duration
	cmd := a.verb("get HOST", "Show a host's certificate, or why it has none",
		"paceline certificate get shop.example.com\npaceline certificate get shop.example.com --wait", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			host, err := asciiHost(args[0])
			if err != nil {
				return err
			}
			if *wait > 0 {
				return a.awaitHost(ctx, c, host, "", *wait)
			}

			cert, err := c.GetCertificate(ctx, host)
			if err != nil {
				return err
			}
			return a.showCertificate(cert)
		})
	wait = waitFlag(cmd, "the nodes serve the certificate (exit code 8 if the order fails)")
	return a.live(cmd, certificateNames)
}

func certificateRenew(a *app) *cobra.Command {
	var wait *time.Duration
	cmd := a.verb("renew HOST", "Order a host's certificate now", "paceline certificate renew shop.example.com --wait", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			host, err := asciiHost(args[0])
			if err != nil {
				return err
			}
			before, err := c.GetCertificate(ctx, host, strong)
			if err != nil {
				return err
			}
			cert, err := c.RenewCertificate(ctx, host)
			if err != nil {
				return err
			}

			switch {
			case *wait > 0:
				return a.awaitHost(ctx, c, cert.Host, before.Fingerprint, *wait)
			case cert.Blocked:
				return a.errNoCertificate(cert)
			case a.human():
				return a.said("ordering a certificate for %[1]s; to see the result: paceline certificate get %[1]s", cert.Host)
			}
			return a.showCertificate(cert)
		})
	cmd.Long = `Order a host's certificate now, such as after fixing its DNS record.

This skips the backoff from earlier failures, but not a wait that the CA has demanded. Certificates
are renewed automatically, and CAs limit repeated orders: Let's Encrypt allows 5 per host and week.
The present certificate is served until the new one is there.`
	wait = waitFlag(cmd, "the nodes serve the new certificate (exit code 8 if the order fails)")
	return a.live(cmd, certificateNames)
}

func (a *app) showCertificate(c *client.Certificate) error {
	if !a.human() {
		return showOne(a, a.Out, certificateView(a), c)
	}

	var out details
	out.add("host", c.Host)
	out.add("groups", strings.Join(c.Groups, ", "))
	out.add("source", sourceOf(c))
	out.add("state", c.State)
	out.add("progress", c.Progress)
	out.add("issuer", c.Issuer)
	if c.Outdated {
		out.add("note", "this is the previous certificate; it is served until its replacement is there")
	}
	out.add("expires", a.moment(c.NotAfter))
	out.add("renews", a.moment(c.RenewAt))
	out.add("sha256", c.Fingerprint)
	if c.Fingerprint != "" && c.State != client.CertificateUnused {
		out.add("nodes", servedBy(c))
	}
	out.add("warning", loneCertificateWarning(c))
	a.addFailure(&out, c.Failure)
	return out.write(a.Out)
}

// moment formats a time with its distance from now; "" for none.
func (a *app) moment(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return a.stamp(t) + " (" + a.relative(t) + ")"
}

// loneCertificateWarning returns "" unless a certificate is served without its issuer's. c must have its chain.
func loneCertificateWarning(c *client.Certificate) string {
	if !pemcert.LacksIssuer([]byte(c.Chain)) {
		return ""
	}
	return fmt.Sprintf("the certificate of %s has no intermediate, so only clients that trust %s itself accept it; for a public CA, use fullchain.pem", c.Host, c.Issuer)
}

// warnOfLoneCertificate prints [loneCertificateWarning] for a supplied certificate from a listing.
func (a *app) warnOfLoneCertificate(ctx context.Context, c *client.Client, listed *client.Certificate) {
	if listed.Secret == "" {
		return
	}
	if whole, err := c.GetCertificate(ctx, listed.Host); err == nil && loneCertificateWarning(whole) != "" {
		a.notef("warning: %s", oneLine(loneCertificateWarning(whole)))
	}
}

func (a *app) addFailure(out *details, f *fsm.CertificateFailure) {
	if f == nil {
		return
	}

	if f.Waiting {
		out.add("waiting", f.Reason)
	} else {
		out.add("failed", fmt.Sprintf("%s (%s, %s)", f.Reason, f.Code, a.relative(f.At)))
	}
	out.add("challenge", f.Challenge)
	out.add("before", f.OtherChallenge)
	out.add("remedy", f.Remedy)
	out.add("retry", a.moment(f.RetryAt))
}

// details is a description with one labeled value per line. Empty values are omitted.
type details struct{ text strings.Builder }

func (d *details) add(label, value string) {
	if value != "" {
		_, _ = printf(&d.text, "%-10s %s\n", label, oneLine(value))
	}
}

func (d *details) write(w io.Writer) error {
	_, err := io.WriteString(w, d.text.String())
	return err
}

// servedBy says how many nodes serve a certificate, and which do not.
func servedBy(c *client.Certificate) string {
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
		return oneLine(c.Failure.Reason)
	}
	return cmp.Or(c.Progress, "the certificate is "+c.State)
}
