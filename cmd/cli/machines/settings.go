package machines

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
)

// settings are the lines of paceline.env. A change keeps the user's other lines and comments.
type settings []string

// The flags of the agent that need a rule, by their names.
var (
	// managedFlags are set by these commands, or must keep their defaults for them.
	managedFlags = strings.Fields(`name join advertise bind data-dir port-base api-addr peer-addr gossip-addr bootstrap-expect
		cluster-key-file insecure instance-address instance-ports instance-user`)
	// machineFlags describe one machine, so a new one does not inherit them.
	machineFlags = strings.Fields(`zone label cpu memory store-memory non-voter public-api`)
)

var (
	flagName   = regexp.MustCompile(`^[a-z][a-z0-9-]*$`)
	plainValue = regexp.MustCompile(`^[\w:,./@=\[\]-]*$`)
)

func parseSettings(text string) settings {
	if text == "" {
		return nil
	}
	return strings.Split(strings.TrimSuffix(text, "\n"), "\n")
}

func (s settings) String() string { return strings.Join(s, "\n") + "\n" }

func variableOf(flag string) string {
	return "PACELINE_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// get returns a flag's value, or "" if it is not set.
func (s settings) get(flag string) string {
	for _, line := range slices.Backward(s) {
		if value, isSet := strings.CutPrefix(strings.TrimSpace(line), variableOf(flag)+"="); isSet {
			return strings.Trim(value, `"'`)
		}
	}
	return ""
}

// port returns the port in a flag's listen address, or 0.
func (s settings) port(flag string) int {
	address := s.get(flag)
	return firstNumber(address[strings.LastIndexByte(address, ':')+1:])
}

// without returns a copy that lacks some flags.
func (s settings) without(flags ...string) settings {
	return slices.DeleteFunc(slices.Clone(s), func(line string) bool {
		return slices.ContainsFunc(flags, func(flag string) bool { return strings.HasPrefix(strings.TrimSpace(line), variableOf(flag)+"=") })
	})
}

// with returns a copy in which a flag has a value.
func (s settings) with(flag, value string) settings {
	if !plainValue.MatchString(value) {
		value = `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`").Replace(value) + `"`
	}
	return append(s.without(flag), variableOf(flag)+"="+value)
}

// Setting is a flag of `paceline agent` with its value.
type Setting struct{ Flag, Value string }

// ParseSetting reads FLAG=VALUE.
func ParseSetting(text string) (Setting, error) {
	flag, value, hasValue := strings.Cut(strings.TrimPrefix(text, "--"), "=")
	isText := utf8.ValidString(value) && !strings.ContainsFunc(value, unicode.IsControl) // otherwise systemd may ignore the whole file
	switch {
	case !hasValue || !flagName.MatchString(flag) || !isText:
		return Setting{}, exit.Usagef("--set %.64q is not a flag of the agent with its value, such as zone=a", text)
	case slices.Contains(managedFlags, flag):
		return Setting{}, exit.Usagef("--set cannot change %s, on which this command depends", flag).WithHint("to install a node by hand, see: paceline docs install")
	}
	return Setting{flag, value}, nil
}

// newSettings returns what the new machines have in common: a member's settings or the defaults, and then the user's.
func newSettings(member settings, changes []Setting) settings {
	s := member.without(slices.Concat(managedFlags, machineFlags)...)
	if member == nil {
		s = settings{`# Each flag of "paceline agent" has a variable. After a change, run: systemctl restart paceline`}
		s = s.with("docker", "true").with("trust-deployers", "true").with("http-addr", ":80").with("https-addr", ":443")
	}

	for _, change := range changes {
		s = s.with(change.Flag, change.Value)
	}
	return s.with("advertise", "auto")
}
