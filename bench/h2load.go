package main

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
)

// h2loadShape is a protocol, and how it spreads the requests in flight over connections.
type h2loadShape struct {
	protocol       string // as ALPN names it
	conns, streams int
}

var (
	h2loadRequests = regexp.MustCompile(`(?m)^requests: .* (\d+) succeeded, (\d+) failed,`)
	h2loadStatuses = regexp.MustCompile(`(?m)^status codes: \d+ 2xx, (\d+) 3xx,`)
)

// parseH2load returns the requests that succeeded and failed. It fails unless h2load reports the
// protocol, and the TLS parameters that all systems must use.
func parseH2load(text, protocol string) (succeeded, failed int, err error) {
	requests, statuses := h2loadRequests.FindStringSubmatch(text), h2loadStatuses.FindStringSubmatch(text)
	if requests == nil || statuses == nil {
		return 0, 0, fmt.Errorf("this is not the output of h2load:\n%s", text)
	}

	for _, want := range []string{
		"TLS Protocol: TLSv1.3\n", "Cipher: " + tlsCipher + "\n", "Server Temp Key: X25519 ", "Application protocol: " + protocol + "\n",
	} {
		if !strings.Contains(text, want) {
			return 0, 0, fmt.Errorf("h2load does not report %q:\n%s", strings.TrimSpace(want), text)
		}
	}
	if statuses[1] != "0" { // h2load counts them as successes
		return 0, 0, fmt.Errorf("%s responses were redirects", statuses[1])
	}

	if succeeded, err = strconv.Atoi(requests[1]); err != nil {
		return 0, 0, err
	}
	failed, err = strconv.Atoi(requests[2])
	return succeeded, failed, err
}

// runH2load sends a number of requests to a host at an address over TLS, from one thread. It cannot be
// given a time instead: with --duration and HTTP/1.1, h2load 1.52 never exits.
func runH2load(ctx context.Context, addr, host string, shape h2loadShape, requests int) (succeeded, failed int, err error) {
	ctx, cancel := context.WithTimeout(ctx, h2loadDeadline)
	defer cancel()

	args := []string{
		fmt.Sprintf("-n%d", requests), fmt.Sprintf("-c%d", shape.conns), fmt.Sprintf("-m%d", shape.streams),
		"--groups=X25519", "--tls13-ciphers=" + tlsCipher, "--connect-to=" + addr, "https://" + host + "/",
	}
	if shape.protocol != "h2" {
		args = append(args, "--h1")
	}

	out, err := exec.CommandContext(ctx, "h2load", args...).CombinedOutput()
	if err != nil {
		return 0, 0, fmt.Errorf("h2load: %w\n%s", err, out)
	}
	return parseH2load(string(out), shape.protocol)
}
