package trafficcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// certificatePoll is the pause between reads. What the nodes serve is not in the state, so no read can block for it.
	certificatePoll = 250 * time.Millisecond
	// maxServePolls bounds the wait for the last nodes once a certificate exists, so that a frozen node delays little.
	maxServePolls = 8
)

// CertificateWait follows certificates until each is served, or the cluster has stopped working on it.
type CertificateWait struct {
	Out *output.Printer
	// Read returns the certificates to wait for.
	Read func(context.Context) ([]client.Certificate, error)
	// replaced is the fingerprint of a certificate that does not count, because it is being renewed.
	replaced string

	progress   map[string]string // the last line printed, by host
	servePolls int
}

// isAwaited reports whether c is the certificate that the wait is for: a usable one, and not the one being replaced.
func (w *CertificateWait) isAwaited(c *client.Certificate) bool {
	return HasCertificate(c) && c.Fingerprint != w.replaced
}

// HasCertificate reports whether a host has an unexpired certificate from the source that its service names.
func HasCertificate(c *client.Certificate) bool {
	return !c.Outdated && (c.State == client.CertificateValid || c.State == client.CertificateExpiring)
}

// Run polls until the certificates are settled or the limit has passed, and returns them as last read. Reaching the limit is not an
// error.
func (w *CertificateWait) Run(ctx context.Context, limit time.Duration) ([]client.Certificate, error) {
	deadline := time.Now().Add(limit)
	w.progress = map[string]string{}

	for {
		certs, err := w.Read(ctx)
		if err == nil && (w.isSettled(certs) || !time.Now().Before(deadline)) {
			return certs, nil
		}
		if err == nil {
			async.Sleep(ctx, certificatePoll)
		}

		if ctx.Err() != nil {
			return nil, &client.Problem{Title: "Interrupted", Code: client.CodeTimeout, Detail: "stopped waiting for the certificate",
				Hint: "the order continues in the background; see: paceline certificate list"}
		}
		if err != nil {
			return nil, err
		}
	}
}

// isSettled prints the progress of orders. It reports true once no order is in progress, and all nodes serve the certificates or
// [maxServePolls] have passed.
func (w *CertificateWait) isSettled(certs []client.Certificate) bool {
	isOrdering, isSpreading := false, false
	for _, c := range certs {
		switch {
		case w.isAwaited(&c):
			isSpreading = isSpreading || len(c.NotServedBy) > 0
		case c.Progress != "":
			isOrdering = true
			w.printProgress(&c)
		}
	}

	if !isOrdering {
		w.servePolls++
	}
	return !isOrdering && (!isSpreading || w.servePolls > maxServePolls)
}

func (w *CertificateWait) printProgress(c *client.Certificate) {
	if w.progress[c.Host] != c.Progress && w.Out.ForPeople() {
		w.Out.Notef("certificate for %s: %s", c.Host, output.OneLine(c.Progress))
	}
	w.progress[c.Host] = c.Progress
}

// awaitHost waits until a host has a certificate, and shows it. A certificate with the fingerprint replaced does not count.
func awaitHost(ctx context.Context, out *output.Printer, c *client.Client, host, replaced string, limit time.Duration) error {
	w := &CertificateWait{Out: out, replaced: replaced, Read: func(ctx context.Context) ([]client.Certificate, error) {
		cert, err := c.GetCertificate(ctx, host, command.Strong)
		if err != nil {
			return nil, err
		}
		return []client.Certificate{*cert}, nil
	}}
	certs, err := w.Run(ctx, limit)
	if err != nil {
		return err
	}

	cert := &certs[0]
	switch {
	case !w.isAwaited(cert) && cert.Progress != "":
		return &client.Problem{Title: "Timeout", Code: client.CodeTimeout, Detail: fmt.Sprintf("timed out after %s: %s", limit, whyMissing(cert)),
			Hint: "the order continues in the background; only this command stopped waiting"}
	case !w.isAwaited(cert):
		return ErrNoCertificate(out, cert)
	case len(cert.ServedBy) == 0:
		return ErrNotServed(cert)
	}
	return showCertificate(out, cert)
}

// ErrNoCertificate returns the error for a host that lacks its certificate, with the CA's reason, the remedy and the time of the
// next attempt.
func ErrNoCertificate(out *output.Printer, c *client.Certificate) *client.Problem {
	p := &client.Problem{Title: "No certificate", Code: exit.CodeNoCertificate, Detail: fmt.Sprintf("no certificate for %s: %s", c.Host, whyMissing(c))}
	if c.Fingerprint != "" && c.State != client.CertificateExpired {
		p.Detail = fmt.Sprintf("no new certificate for %s, whose present one expires %s: %s", c.Host, out.Relative(c.NotAfter), whyMissing(c))
	}

	var hints []string
	f := c.Failure
	if f != nil && f.OtherChallenge != "" {
		p.Detail += "; before that, " + output.OneLine(f.OtherChallenge)
	}
	if f != nil && f.Remedy != "" {
		hints = append(hints, output.OneLine(f.Remedy))
	}
	switch {
	case c.Progress != "":
		hints = append(hints, "the order continues in the background: paceline certificate get "+c.Host+" --wait")
	case f == nil && c.Secret != "":
		hints = append(hints, "store a new one: paceline secret set "+c.Secret+" < FILE")
	case f == nil || f.RetryAt.IsZero():
	case f.Waiting || f.RetryAfter.After(out.Now()) || strings.Contains(f.Remedy, "certificate renew"):
		hints = append(hints, "the next attempt is at "+out.Moment(f.RetryAt))
	default:
		hints = append(hints, "the next attempt is at "+out.Moment(f.RetryAt)+", or at once with: paceline certificate renew "+c.Host)
	}
	p.Hint = strings.Join(hints, "; ")
	return p
}

// ErrNotServed is the error for a certificate that exists, but that no node serves.
func ErrNotServed(c *client.Certificate) *client.Problem {
	p := &client.Problem{Title: "No certificate", Code: exit.CodeNoCertificate, Detail: fmt.Sprintf("certificate for %s is ready, but %s", c.Host, ServedBy(c))}
	p.Hint = "see what the nodes report: paceline status"
	if len(c.NotServedBy) == 0 {
		p.Hint = listenerHint
	}
	return p
}

const listenerHint = "start the nodes with --http-addr :80 --https-addr :443"

// CertificatesOf reads the certificates of a group's hosts.
func CertificatesOf(ctx context.Context, c *client.Client, group string) ([]client.Certificate, error) {
	return command.AllPages(ctx, c.ListCertificates, command.Strong, client.WithFilter("group", group))
}

// WarnOfCertificates prints what keeps a group's hosts from being served over HTTPS, now or soon. A cause that
// several hosts share is printed once.
func WarnOfCertificates(out *output.Printer, certs []client.Certificate) {
	if len(certs) > 0 && len(certs[0].ServedBy)+len(certs[0].NotServedBy) == 0 {
		out.Notef("warning: no node has --https-addr, so nothing is served over HTTPS; %s", listenerHint)
	}

	warnedCodes := []string{fsm.FailureNoListener}
	for _, c := range certs {
		switch {
		case c.Failure != nil && c.Failure.Waiting && slices.Contains(warnedCodes, c.Failure.Code):
		case c.Blocked || c.State == client.CertificateExpired:
			WarnOf(out, ErrNoCertificate(out, &c))
		case c.State == client.CertificateExpiring:
			out.Notef("warning: certificate for %s expires %s; see: paceline certificate get %[1]s", c.Host, out.Relative(c.NotAfter))
		}

		if c.Failure != nil {
			warnedCodes = append(warnedCodes, c.Failure.Code)
		}
	}
}

// WarnOf prints an error and its hint as one warning.
func WarnOf(out *output.Printer, p *client.Problem) {
	out.Notef("warning: %s", strings.TrimSuffix(p.Detail+"; "+p.Hint, "; "))
}

// CheckCertificates warns of problems with a group's certificates, for a write that does not wait for them.
func CheckCertificates(ctx context.Context, out *output.Printer, c *client.Client, g *fsm.Group) error {
	if !g.Service.HasHTTPS() {
		return nil
	}

	certs, err := CertificatesOf(ctx, c, g.Name)
	WarnOfCertificates(out, certs)
	return err
}

// CheckAppliedCertificates is [CheckCertificates] for the groups whose services an apply has changed.
func CheckAppliedCertificates(ctx context.Context, out *output.Printer, c *client.Client, plan *fsm.Plan) error {
	var groups []string
	for _, i := range plan.Items {
		isService := func(x fsm.Difference) bool { return strings.HasPrefix(x.Field, "service") }
		if i.Kind == fsm.KindGroup && slices.ContainsFunc(i.Changes, isService) {
			groups = append(groups, i.Name)
		}
	}
	if len(groups) == 0 {
		return nil
	}

	var certs []client.Certificate
	for cert, err := range client.Pages(ctx, c.ListCertificates, command.Strong, client.WithLimit(command.MaxPage)) {
		if err != nil {
			return err
		}
		if slices.ContainsFunc(cert.Groups, func(g string) bool { return slices.Contains(groups, g) }) {
			certs = append(certs, cert)
		}
	}
	WarnOfCertificates(out, certs)
	return nil
}
