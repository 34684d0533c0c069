package command

import (
	_ "embed" // install.sh
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/scaling/pool/provider"
)

//go:embed install.sh
var installScript string

// cloudConfig is filled with the agent's configuration, the script, and the script's three arguments.
const cloudConfig = `#cloud-config
write_files:
  - path: /var/lib/paceline/agent.yaml
    permissions: "0600"
    content: |
%s  - path: /usr/local/sbin/paceline-install
    permissions: "0700"
    content: |
%sruncmd:
  - [/usr/local/sbin/paceline-install, %s, %s, %s]
`

// CloudInit returns the document that makes a new machine install Paceline and join. It contains the invitation.
func (p *Provider) CloudInit(r provider.Request) (string, error) {
	config, err := p.AgentConfig(r)
	if err != nil {
		return "", err
	}

	instanceUser := strings.Join(p.Settings["instance-user"], "")
	return fmt.Sprintf(cloudConfig, indent(config), indent(installScript), quote(r.Version), quote(p.downloadURL(r.Version)), quote(instanceUser)), nil
}

// AgentConfig returns the file for "agent --config" on a new machine.
func (p *Provider) AgentConfig(r provider.Request) (string, error) {
	settings := map[string][]string{}
	maps.Copy(settings, p.Settings)

	settings["name"] = []string{r.ID}
	settings["zone"] = []string{r.Zone}
	settings["advertise"] = []string{"auto"}
	settings["join"] = invitations(r)
	settings["non-voter"] = []string{strconv.FormatBool(!r.Pool.Voters)}
	settings["cpu"] = []string{formatCPU(r.Pool.Resources.CPU)}
	settings["memory"] = []string{strconv.FormatInt(r.Pool.Resources.MemoryMiB, 10)}

	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		fmt.Fprintf(&b, "%s: %s\n", name, quoteValues(settings[name]))
	}

	if len(r.Pool.Labels) > 0 {
		b.WriteString("label:\n")
	}
	for _, key := range slices.Sorted(maps.Keys(r.Pool.Labels)) {
		if strings.Contains(key, "=") {
			return "", fmt.Errorf("a node cannot have the label %q, because its key contains =", key)
		}
		fmt.Fprintf(&b, "  %s: %s\n", quote(key), quote(r.Pool.Labels[key]))
	}
	return b.String(), nil
}

// invitations addresses the invitation to every member, so that the machine can join after the leader is gone.
func invitations(r provider.Request) []string {
	secret, _, _ := strings.Cut(r.Invitation, "@")

	list := []string{r.Invitation}
	for _, addr := range r.Join {
		if word := secret + "@" + addr; !slices.Contains(list, word) {
			list = append(list, word)
		}
	}
	return list
}

func (p *Provider) downloadURL(version string) string {
	return strings.ReplaceAll(strings.TrimSuffix(p.DownloadURL, "/"), "{version}", version)
}

// quote returns a YAML string on one line of ASCII. Go's escapes mean the same in YAML 1.1 and 1.2.
func quote(text string) string { return strconv.QuoteToASCII(text) }

func quoteValues(values []string) string {
	if len(values) == 1 {
		return quote(values[0])
	}

	quoted := make([]string, len(values))
	for i, value := range values {
		quoted[i] = quote(value)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}

// indent makes lines the content of a file in [cloudConfig].
func indent(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString("      " + line)
	}
	return b.String()
}
