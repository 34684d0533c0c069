package ssh

import (
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
)

// Scheme may precede a target.
const Scheme = "ssh://"

// Target is a machine as the user names it. The configuration of ssh supplies a missing user or port, and Host may be an alias in it.
type Target struct {
	User, Host string
	Port       int
}

// Neither pattern admits a leading dash, which ssh would read as an option, or a character that the shell of a ProxyCommand interprets.
var (
	userPattern = regexp.MustCompile(`^\w[\w.@+-]{0,255}$`)
	hostPattern = regexp.MustCompile(`^\w[\w.-]{0,252}$`)
)

// ParseTarget reads [ssh://][USER@]HOST[:PORT]. An IPv6 address needs brackets before a port.
func ParseTarget(text string) (Target, error) {
	refusal := exit.Usagef("%q is not an SSH target", text).WithHint("write [USER@]HOST[:PORT], such as root@203.0.113.1, or a host from ~/.ssh/config")

	var t Target
	rest := strings.TrimPrefix(text, Scheme)
	if user, host, hasUser := strings.CutLast(rest, "@"); hasUser {
		if !userPattern.MatchString(user) {
			return Target{}, refusal
		}
		t.User, rest = user, host
	}

	if host, port, err := net.SplitHostPort(rest); err == nil {
		number, err := strconv.ParseUint(port, 10, 16)
		if err != nil || number == 0 {
			return Target{}, refusal
		}
		t.Port, rest = int(number), host
	} else if strings.HasPrefix(rest, "[") && strings.HasSuffix(rest, "]") {
		rest = rest[1 : len(rest)-1]
	}

	ip, _ := netip.ParseAddr(rest)
	isIP := ip.IsValid() && ip.Zone() == ""
	if !isIP && !hostPattern.MatchString(rest) {
		return Target{}, refusal
	}
	t.Host = rest
	return t, nil
}

// String returns the form that [ParseTarget] reads, without the scheme.
func (t Target) String() string {
	text := t.Host
	if t.Port != 0 {
		text = net.JoinHostPort(t.Host, strconv.Itoa(t.Port))
	}
	if t.User != "" {
		text = t.User + "@" + text
	}
	return text
}

// MarshalText implements [encoding.TextMarshaler].
func (t Target) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (t *Target) UnmarshalText(text []byte) (err error) {
	*t, err = ParseTarget(string(text))
	return err
}

// args returns the last options of ssh, and the host.
func (t Target) args() (args []string) {
	if t.User != "" {
		args = append(args, "-l", t.User)
	}
	if t.Port != 0 {
		args = append(args, "-p", strconv.Itoa(t.Port))
	}
	return append(args, "--", t.Host)
}
