package acme

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/mholt/acmez/v3/acme"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// What hosts wait for.
var (
	notConfigured = fsm.CertificateFailure{
		Code: fsm.FailureNotConfigured, Reason: "ACME is not configured, so the cluster orders no certificates",
		Remedy: "run `paceline certificate configure --acme-email ADDRESS`, or supply a certificate with --https-secret",
	}
	paused = fsm.CertificateFailure{
		Code: fsm.FailurePaused, Reason: "ACME is paused, because its settings were restored from another cluster's snapshot",
		Remedy: "if this cluster serves the host now, run `paceline certificate configure --yes`",
	}
	noListener = fsm.CertificateFailure{
		Code: fsm.FailureNoListener, Reason: "no node has --http-addr or --https-addr, so none can answer the CA's challenge",
		Remedy: "start the nodes that accept traffic with --http-addr :80 --https-addr :443",
	}
	budgetSpent = fsm.CertificateFailure{
		Code:   fsm.FailureBudget,
		Reason: fmt.Sprintf("the budget of %d orders for new hosts in %.0f hours is spent", fsm.FirstOrderBudget, fsm.FirstOrderPeriod.Hours()),
		Remedy: "wait: about one more host is ordered each minute; for many hosts of one domain, supply a wildcard certificate with --https-secret",
	}
)

// clusterError is a failure of the cluster, such as a refused command. It says nothing about a host or the CA, and is
// not recorded.
type clusterError struct{ error }

func (e clusterError) Unwrap() error { return e.error }

// settingsError means that the ACME settings cannot work.
type settingsError struct{ error }

// orderError ends an order: resuming it would not help.
type orderError struct {
	error
	// challenge is the type of the challenge that failed, if one did.
	challenge string
}

func (e orderError) Unwrap() error { return e.error }

// notYetError means that waiting can help an order. It is resumed, because its certificate may be issued already, and
// Let's Encrypt issues only 5 certificates a week for one host.
type notYetError struct{ reason, remedy string }

func (e notYetError) Error() string { return e.reason }

// errNoChallenge means that the CA and the nodes have no type of challenge in common.
var errNoChallenge = errors.New("the CA offers no type of challenge that a node has a listener for")

// verdict is what an error means.
type verdict struct {
	code, reason, remedy string
	// refused means that the same request would fail again. Otherwise the CA has an outage, or a limit is reached.
	refused bool
	// doubtsAccount means that other hosts would fail too, so the account must be checked before they try.
	doubtsAccount bool
	// challenge is the type of the challenge that failed, if one did.
	challenge string
}

// judge explains an error. The host is empty for a request about the account.
func judge(err error, host string) verdict {
	ended, isEnded := errors.AsType[orderError](err)

	var v verdict
	if problem, is := problemOf(err); is {
		v = judgeProblem(problem, host, ended.challenge)
	} else {
		v = judgeOther(err)
	}

	if isEnded {
		v.refused = true
		v.doubtsAccount = false
		v.challenge = ended.challenge
	}
	v.code = plainText(v.code)
	v.reason = plainText(v.reason)
	return v
}

// problemOf finds the CA's problem document in an error. acmez wraps both values and pointers.
func problemOf(err error) (acme.Problem, bool) {
	if problem, is := errors.AsType[*acme.Problem](err); is && problem != nil {
		return *problem, true
	}

	problem, is := errors.AsType[acme.Problem](err)
	return problem, is && (problem.Type != "" || problem.Detail != "")
}

func hasProblemType(err error, problemType string) bool {
	problem, is := problemOf(err)
	return is && problem.Type == problemType
}

func codeOf(problemType string) string {
	return problemType[strings.LastIndexByte(problemType, ':')+1:]
}

func isContactProblem(code string) bool {
	return code == codeOf(acme.ProblemTypeInvalidContact) || code == codeOf(acme.ProblemTypeUnsupportedContact)
}

const (
	remedyOutage = "the cluster retries by itself; if this lasts, see the CA's status page"
	remedyEAB    = "get an external account binding from the CA, and pass it to `paceline certificate configure` with --acme-eab-key-id and --acme-eab-key-file"
)

func judgeProblem(p acme.Problem, host, challenge string) verdict {
	reason := cmp.Or(p.Detail, p.Title, p.Type)
	for _, sub := range p.Subproblems {
		reason += "; " + sub.Detail
	}
	if p.Type == acme.ProblemTypeCompound && len(p.Subproblems) > 0 {
		p.Type = p.Subproblems[0].Type
	}

	v := verdict{code: cmp.Or(codeOf(p.Type), fsm.FailureBadResponse), reason: reason, refused: true}
	switch {
	case p.Type == acme.ProblemTypeRateLimited:
		v.refused = false
		v.remedy = "wait: the cluster retries when the CA's rate limit allows it"
	case p.Type == acme.ProblemTypeBadNonce, p.Type == acme.ProblemTypeServerInternal, p.Status >= http.StatusInternalServerError:
		v.refused = false
		v.remedy = remedyOutage
	case p.Type == acme.ProblemTypeAccountDoesNotExist:
		v.refused = false
		v.doubtsAccount = true
		v.remedy = "wait: the cluster registers a new account"
	case p.Type == acme.ProblemTypeUserActionRequired:
		v.doubtsAccount = true
		v.remedy = userActionRemedy(host)
		v.reason += " " + p.Instance
	case host == "":
		v.remedy = accountRemedy(p.Type)
	default:
		v.doubtsAccount = p.Type == acme.ProblemTypeUnauthorized // unless the order has ended, it may be deactivated
		v.remedy = hostRemedy(p.Type, host, challenge) + ", then run `paceline certificate renew " + host + "`"
	}
	return v
}

func accountRemedy(problemType string) string {
	switch {
	case isContactProblem(codeOf(problemType)):
		return "give another address: paceline certificate configure --acme-email ADDRESS"
	case problemType == acme.ProblemTypeExternalAccountRequired:
		return remedyEAB
	}
	return "check the directory, the email address and the external account binding, then run `paceline certificate configure` with the corrections, or with --yes to retry"
}

// userActionRemedy names the command that ends the back-off. Only a renewal ends that of a host, and the account's with it.
func userActionRemedy(host string) string {
	const first = "do what the CA asks for, then run "
	if host == "" {
		return first + "`paceline certificate renew HOST`, or `paceline certificate configure --yes` if no host has failed"
	}
	return first + "`paceline certificate renew " + host + "`"
}

func hostRemedy(problemType, host, challenge string) string {
	switch problemType {
	case acme.ProblemTypeCAA:
		return fmt.Sprintf("allow this CA in the DNS CAA records of %s and its parent domains", host)
	case acme.ProblemTypeRejectedIdentifier, acme.ProblemTypeUnsupportedIdentifier:
		if challenge != "" { // step-ca's word for a wrong response
			return validationRemedy(host)
		}
		return "this CA does not issue for that name: supply a certificate with --https-secret, or have the CA allow it"
	case acme.ProblemTypeDNS, acme.ProblemTypeConnection, acme.ProblemTypeIncorrectResponse, acme.ProblemTypeTLS:
		return validationRemedy(host)
	}

	if challenge != "" {
		return validationRemedy(host)
	}
	return "fix what the CA reports"
}

// validationRemedy names no cause, because the type of a problem does not prove one: for TLS-ALPN-01, Pebble reports a
// closed port as unauthorized, and a missing DNS record as malformed. It names both ports, because orders alternate
// between the challenges.
func validationRemedy(host string) string {
	return fmt.Sprintf("check that DNS A and AAAA records of %s exist and lead only to the nodes or their load balancer, "+
		"and that port 80 reaches the nodes' --http-addr and port 443 their --https-addr, with no firewall or TLS proxy in the way", host)
}

func judgeOther(err error) verdict {
	if early, is := errors.AsType[notYetError](err); is {
		return verdict{code: fsm.FailureBadResponse, reason: early.reason, remedy: early.remedy}
	}
	if errors.Is(err, errNoChallenge) {
		return verdict{code: fsm.FailureNoListener, reason: err.Error(), remedy: noListener.Remedy + "; dns-01 is not supported"}
	}
	if bad, is := errors.AsType[settingsError](err); is {
		return verdict{
			code: fsm.FailureBadSettings, reason: bad.Error(), refused: true, doubtsAccount: true,
			remedy: "run `paceline certificate configure` again with corrected settings",
		}
	}
	if untrusted, is := errors.AsType[*tls.CertificateVerificationError](err); is {
		return verdict{
			code: fsm.FailureUntrusted, reason: "the CA's server is not trusted: " + untrusted.Err.Error(), doubtsAccount: true,
			remedy: "for a private CA, pass its root to `paceline certificate configure` with --acme-ca-file; otherwise check the nodes' clocks and ca-certificates package",
		}
	}
	if op, is := errors.AsType[*net.OpError](err); is && (op.Op == "dial" || op.Op == "proxyconnect") {
		return verdict{
			code: fsm.FailureUnreachable, reason: "cannot connect to the CA: " + op.Error(), doubtsAccount: true,
			remedy: "check --acme-directory, and that every node can reach the CA (DNS, firewall, HTTPS_PROXY); the cluster retries by itself",
		}
	}

	network, isNetwork := errors.AsType[net.Error](err)
	if errors.Is(err, context.DeadlineExceeded) || (isNetwork && network.Timeout()) {
		return verdict{code: fsm.FailureTimeout, reason: "the CA did not respond in time: " + err.Error(), remedy: remedyOutage}
	}
	return verdict{
		code: fsm.FailureBadResponse, reason: "the CA's response is not usable: " + err.Error(),
		remedy: "check that --acme-directory is the URL of an ACME directory; " + remedyOutage,
	}
}

// attempt is the history that a back-off depends on.
type attempt struct {
	now time.Time
	// last is the failure before this one, or nil.
	last *fsm.CertificateFailure
	// refusals is the number of refusals before this one.
	refusals   int
	retryAfter time.Time
	// current is the host's certificate from this CA, or nil.
	current *fsm.IssuedCertificate
}

// failure returns the record of a verdict, with its back-off.
func (v verdict) failure(a attempt) fsm.CertificateFailure {
	count := 1
	if a.last != nil {
		count += a.last.Count
	}

	delay := async.Backoff{First: minOutageDelay, Max: maxOutageDelay}.Nth(count)
	switch {
	case v.refused:
		delay = refusalDelay(a.refusals+1, a.current)
	case v.code == codeOf(acme.ProblemTypeRateLimited) && a.retryAfter.IsZero():
		delay = refusalDelay(count+1, a.current)
	}

	return fsm.CertificateFailure{
		Code: v.code, Reason: v.reason, Remedy: v.remedy, At: a.now, Count: count,
		RetryAt: later(a.now.Add(delay), a.retryAfter), RetryAfter: a.retryAfter,
	}
}

// plainText returns untrusted text as one bounded line without control or formatting characters. The CA quotes what
// the host's server sent, so the text is not even the CA's own.
func plainText(s string) string {
	words := strings.FieldsFunc(strings.ToValidUTF8(s, " "), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })

	line := []rune(strings.Join(words, " "))
	if len(line) > fsm.MaxFailureText {
		return string(line[:fsm.MaxFailureText-1]) + "…"
	}
	return string(line)
}
