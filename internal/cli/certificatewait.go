package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	// certificatePoll is the pause between reads. What the nodes serve is not in the state, so no read can block for it.
	certificatePoll = 250 * time.Millisecond
	// maxServePolls bounds the wait for the last nodes once a certificate exists, so that a frozen node delays little.
	maxServePolls = 8

	// codeNoCertificate is the kind of error that has [ExitNoCertificate].
	codeNoCertificate fsm.Kind = "no_certificate"
)

// certificateWait follows certificates until each is served, or the cluster has stopped working on it.
type certificateWait struct {
	*app
	// read returns the certificates to wait for.
	read func(context.Context) ([]client.Certificate, error)
	// replaced is the fingerprint of a certificate that does not count, because it is being renewed.
	replaced string

	progress   map[string]string // the last line printed, by host
	servePolls int
}

// has reports whether a host has the certificate that is waited for.
func (w *certificateWait) has(c *client.Certificate) bool {
	return hasCertificate(c) && c.Fingerprint != w.replaced
}

// hasCertificate reports whether a host has an unexpired certificate from the source that its service names.
func hasCertificate(c *client.Certificate) bool {
	return !c.Outdated && (c.State == client.CertificateValid || c.State == client.CertificateExpiring)
}

// run returns the certificates as they were last read. That the time is over is no error.
func (w *certificateWait) run(ctx context.Context, limit time.Duration) ([]client.Certificate, error) {
	deadline := time.Now().Add(limit)
	w.progress = map[string]string{}

	for {
		certs, err := w.read(ctx)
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

// isSettled prints what has changed, and reports whether waiting longer is of no use.
func (w *certificateWait) isSettled(certs []client.Certificate) bool {
	isOrdering, isSpreading := false, false
	for _, c := range certs {
		switch {
		case w.has(&c):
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

func (w *certificateWait) printProgress(c *client.Certificate) {
	if w.progress[c.Host] != c.Progress && w.human() {
		_, _ = printf(w.Err, "certificate for %s: %s\n", c.Host, oneLine(c.Progress))
	}
	w.progress[c.Host] = c.Progress
}

// awaitHost waits for a host's certificate other than the replaced one, and shows it.
func (a *app) awaitHost(ctx context.Context, c *client.Client, host, replaced string, limit time.Duration) error {
	w := &certificateWait{app: a, replaced: replaced, read: func(ctx context.Context) ([]client.Certificate, error) {
		cert, err := c.GetCertificate(ctx, host, strong)
		if err != nil {
			return nil, err
		}
		return []client.Certificate{*cert}, nil
	}}
	certs, err := w.run(ctx, limit)
	if err != nil {
		return err
	}

	cert := &certs[0]
	switch {
	case !w.has(cert) && cert.Progress != "":
		return &client.Problem{Title: "Timeout", Code: client.CodeTimeout, Detail: fmt.Sprintf("timed out after %s: %s", limit, whyMissing(cert)),
			Hint: "the order continues in the background; only this command stopped waiting"}
	case !w.has(cert):
		return a.errNoCertificate(cert)
	case len(cert.ServedBy) == 0:
		return errNotServed(cert)
	}
	return a.showCertificate(cert)
}

// errNoCertificate gives the CA's reason, the remedy and the time of the next attempt.
func (a *app) errNoCertificate(c *client.Certificate) *client.Problem {
	p := &client.Problem{Title: "No certificate", Code: codeNoCertificate, Detail: fmt.Sprintf("no certificate for %s: %s", c.Host, whyMissing(c))}
	if c.Fingerprint != "" && c.State != client.CertificateExpired {
		p.Detail = fmt.Sprintf("no new certificate for %s, whose present one expires %s: %s", c.Host, a.relative(c.NotAfter), whyMissing(c))
	}

	var hints []string
	f := c.Failure
	if f != nil && f.OtherChallenge != "" {
		p.Detail += "; before that, " + oneLine(f.OtherChallenge)
	}
	if f != nil && f.Remedy != "" {
		hints = append(hints, oneLine(f.Remedy))
	}
	switch {
	case c.Progress != "":
		hints = append(hints, "the order continues in the background: paceline certificate get "+c.Host+" --wait")
	case f == nil && c.Secret != "":
		hints = append(hints, "store a new one: paceline secret set "+c.Secret+" < FILE")
	case f == nil || f.RetryAt.IsZero():
	case f.Waiting || f.RetryAfter.After(a.Now()) || strings.Contains(f.Remedy, "certificate renew"):
		hints = append(hints, "the next attempt is at "+a.moment(f.RetryAt))
	default:
		hints = append(hints, "the next attempt is at "+a.moment(f.RetryAt)+", or at once with: paceline certificate renew "+c.Host)
	}
	p.Hint = strings.Join(hints, "; ")
	return p
}

func errNotServed(c *client.Certificate) *client.Problem {
	p := &client.Problem{Title: "No certificate", Code: codeNoCertificate, Detail: fmt.Sprintf("certificate for %s is ready, but %s", c.Host, servedBy(c))}
	p.Hint = "see what the nodes report: paceline status"
	if len(c.NotServedBy) == 0 {
		p.Hint = listenerHint
	}
	return p
}

const listenerHint = "start the nodes with --http-addr :80 --https-addr :443"

// certificatesOf reads the certificates of a group's hosts.
func certificatesOf(ctx context.Context, c *client.Client, group string) ([]client.Certificate, error) {
	l, err := wholeList(ctx, c.ListCertificates, strong, client.WithFilter("group", group))
	if err != nil {
		return nil, err
	}
	return l.Items, nil // a service has fewer hosts than a page has items
}

// warnOfCertificates prints what keeps a group's hosts from being served over HTTPS, now or soon. A cause that
// several hosts share is printed once.
func (a *app) warnOfCertificates(certs []client.Certificate) {
	if len(certs) > 0 && len(certs[0].ServedBy)+len(certs[0].NotServedBy) == 0 {
		_, _ = printf(a.Err, "warning: no node has --https-addr, so nothing is served over HTTPS; %s\n", listenerHint)
	}

	told := []string{fsm.FailureNoListener}
	for _, c := range certs {
		switch {
		case c.Failure != nil && c.Failure.Waiting && slices.Contains(told, c.Failure.Code):
		case c.Blocked || c.State == client.CertificateExpired:
			a.warnOf(a.errNoCertificate(&c))
		case c.State == client.CertificateExpiring:
			_, _ = printf(a.Err, "warning: certificate for %s expires %s; see: paceline certificate get %[1]s\n", c.Host, a.relative(c.NotAfter))
		}

		if c.Failure != nil {
			told = append(told, c.Failure.Code)
		}
	}
}

func (a *app) warnOf(p *client.Problem) {
	_, _ = printf(a.Err, "warning: %s\n", strings.TrimSuffix(p.Detail+"; "+p.Hint, "; "))
}

// checkCertificates warns after a write of a group that does not wait for certificates.
func (a *app) checkCertificates(ctx context.Context, c *client.Client, g *fsm.Group) error {
	if !g.Service.HasHTTPS() {
		return nil
	}

	certs, err := certificatesOf(ctx, c, g.Name)
	a.warnOfCertificates(certs)
	return err
}

// checkAppliedCertificates does the same for the groups that an apply has written.
func (a *app) checkAppliedCertificates(ctx context.Context, c *client.Client, plan *fsm.Plan) error {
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
	for cert, err := range client.Pages(ctx, c.ListCertificates, strong, client.WithLimit(maxPage)) {
		if p, is := errors.AsType[*client.Problem](err); is && isUnknownPath(p) { // an earlier release has no HTTPS
			return nil
		}
		if err != nil {
			return err
		}
		if slices.ContainsFunc(cert.Groups, func(g string) bool { return slices.Contains(groups, g) }) {
			certs = append(certs, cert)
		}
	}
	a.warnOfCertificates(certs)
	return nil
}
