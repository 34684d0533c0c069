package logins

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/ssh"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	// headStart is how long a machine may try alone, before the next one is tried too.
	headStart = time.Second
	// answerTime is how long the user may take to answer the questions of ssh.
	answerTime = 5 * time.Minute
	// sshPort stands in the endpoint of a machine whose port the user has not named.
	sshPort = 22
)

// Machine is a node's machine that the user reaches with SSH.
type Machine struct {
	SSH ssh.Target `json:"ssh"`
	// Node is the name of its node, if that is known.
	Node string `json:"node,omitempty"`
	// Address is the one at which the other machines reach it, if that is known.
	Address netip.Addr `json:"address,omitzero"`
	// API is the IP address and port of the node's API as the machine sees it; "" for that of [client.DefaultEndpoint].
	API string `json:"api,omitempty"`
}

// address returns the host and port that stand for the machine in a client. Only [Login.Dial] resolves them.
func (m Machine) address() string {
	return net.JoinHostPort(m.SSH.Host, strconv.Itoa(cmp.Or(m.SSH.Port, sshPort)))
}

// Endpoint returns the base URL of the machine for a client that has [Login.Dial].
func (m Machine) Endpoint() string { return "https://" + m.address() }

func checkMachines(machines []Machine) error {
	for k, m := range machines {
		_, err := netip.ParseAddrPort(m.API)
		switch {
		case m.SSH.Host == "":
			return exit.Usagef("a machine has no SSH target")
		case m.API != "" && err != nil:
			return exit.Usagef("the API address %q of %s is not IP:PORT", m.API, m.SSH)
		case slices.ContainsFunc(machines[:k], func(other Machine) bool { return other.address() == m.address() }):
			return exit.Usagef("machine %s is named twice", m.SSH.Host)
		}
	}
	return nil
}

// URLs returns the endpoints for a client of the login.
func (l *Login) URLs() []string {
	if len(l.Machines) == 0 {
		return l.Endpoints
	}

	urls := make([]string, len(l.Machines))
	for k, m := range l.Machines {
		urls[k] = m.Endpoint()
	}
	return urls
}

// Dial is [client.Config.Dial] for a login with machines. It never prompts.
func (l *Login) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	k := slices.IndexFunc(l.Machines, func(m Machine) bool { return m.address() == address })
	if k < 0 {
		return nil, fmt.Errorf("%s is not a machine of the login", address)
	}
	return l.tunnel(ctx, l.Machines[k], false)
}

// tunnel connects to the API of a machine. Clusters do not share connections, because a target may mean another machine for each.
func (l *Login) tunnel(ctx context.Context, m Machine, asks bool) (net.Conn, error) {
	conn := ssh.Shared(m.SSH, string(fsm.TokenMark(l.Token)))
	if asks {
		conn = conn.Asking()
	}
	return conn.Dial(ctx, cmp.Or(m.API, strings.TrimPrefix(client.DefaultEndpoint, "http://")))
}

// Probe checks that a node of the login's cluster responds on a machine. With asks, ssh may prompt.
func (l *Login) Probe(ctx context.Context, m Machine, asks bool) error {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return l.tunnel(ctx, m, asks) }
	c, err := client.New(client.Config{Endpoints: []string{m.Endpoint()}, Token: l.Token, Dial: dial, Timeout: answerTime})
	if err != nil {
		return err
	}
	defer c.Close()

	_, err = c.Raw(ctx, http.MethodGet, "/livez", nil, client.Once())
	if failure, isOfSSH := errors.AsType[*ssh.Error](err); isOfSSH {
		return failure
	}
	if errors.Is(err, client.ErrOtherCluster) {
		return fmt.Errorf("%s: the token is not of this machine's cluster, or the cluster's access was reset", m.SSH)
	}
	return err
}

// Reach finds a machine that responds within a time, and returns the login's URLs with that machine first. It also returns the failures
// that it has met. If every machine fails and mayAsk is set, ssh may prompt, for one machine after the other.
func (l *Login) Reach(ctx context.Context, limit time.Duration, mayAsk bool) (urls []string, failures []error, err error) {
	if err := l.CheckToken(); err != nil {
		return nil, nil, err
	}

	first, failures := l.race(ctx, limit)
	for k := 0; first < 0 && mayAsk && k < len(failures); k++ {
		failure, isOfSSH := errors.AsType[*ssh.Error](failures[k])
		if !isOfSSH || !failure.NeedsAnswer {
			continue
		}

		failures[k] = l.Probe(ctx, l.Machines[k], true)
		if failures[k] == nil {
			first = k
		}
	}

	failures = slices.DeleteFunc(failures, func(err error) bool { return err == nil })
	if first < 0 {
		return nil, nil, l.Unreachable(failures)
	}
	urls = l.URLs()
	return slices.Concat(urls[first:], urls[:first]), failures, nil
}

// CheckToken refuses a token that does not identify its cluster. Nothing else shows who listens at the end of a tunnel.
func (l *Login) CheckToken() error {
	if fsm.TokenMark(l.Token) == nil {
		return exit.Usagef("a login through SSH needs a token from `paceline token create`")
	}
	return nil
}

// race probes the machines in their order, each after the last has failed or had its [headStart]. It returns the index of the first that
// responds, or -1, and the error of each machine that has failed by then.
func (l *Login) race(ctx context.Context, limit time.Duration) (first int, failures []error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	type result struct {
		machine int
		err     error
	}
	results := make(chan result, len(l.Machines))
	failures = make([]error, len(l.Machines))

	for begun, ended := 0, 0; ended < len(l.Machines); {
		var next <-chan time.Time
		if begun < len(l.Machines) {
			go func(k int) { results <- result{k, l.Probe(ctx, l.Machines[k], false)} }(begun)
			begun++
			next = time.After(min(headStart, limit/time.Duration(2*len(l.Machines))))
		}

		select {
		case <-next:
		case r := <-results:
			if r.err == nil {
				return r.machine, failures
			}
			failures[r.machine] = r.err
			ended++
		}
	}
	return -1, failures
}

// Unreachable returns the error for a login at which every machine has failed.
func (l *Login) Unreachable(failures []error) error {
	again := "paceline login ssh://USER@HOST..."
	if l.HasNodes() {
		again = "paceline cluster create " + l.Name + " USER@HOST..."
	}

	return &client.Problem{
		Title: "Unreachable", Code: client.CodeUnreachable,
		Detail: "cannot reach the cluster through SSH:\n" + errors.Join(failures...).Error(),
		Hint:   "to use other machines or another token, log in again: " + again,
	}
}
