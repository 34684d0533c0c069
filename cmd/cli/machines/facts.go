package machines

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/privatenet"
)

// facts describe a machine before a command changes it.
type facts struct {
	platform, kernel, hostName string
	// systemd is its version, or 0 if it does not run.
	systemd int
	// programs has those that the step "facts" has found, and a few other abilities.
	programs  []string
	freeBytes int64
	// clockOffset is how far the machine's clock is ahead of this computer's.
	clockOffset time.Duration

	// addresses are those that other machines may reach. Those on the interface of the default route come first.
	addresses []netip.Addr
	routes    []netip.Prefix
	// listeners has the program on each port, by names such as tcp/80.
	listeners map[string]string
	network   *privatenet.Network

	hasUnit, isRunning, hasData bool
	// identity is the node's own record in its data directory.
	identity struct {
		Cluster string `json:"cluster"`
		Level   int    `json:"level"`
		HasLeft bool   `json:"left"`
	}
	claim    *claim
	settings settings

	// version is that of the running binary, or else of the installed one.
	version                  string
	installedSum, runningSum string
	// previousLevel is the cluster's feature level when the binary for a rollback was kept, or 0 if there is none.
	previousLevel int
}

// claim is /etc/paceline/machine.json, which reserves a machine for one cluster.
type claim struct {
	Cluster string     `json:"cluster"`
	Node    string     `json:"node"`
	Address netip.Addr `json:"address"`
	// Founders are the machines that were named in `create`. The first one founds the cluster.
	Founders []netip.Addr `json:"founders,omitempty"`
	// ClusterID is set if the cluster existed when the machine was claimed.
	ClusterID string `json:"clusterId,omitempty"`
}

func (f *facts) has(program string) bool { return slices.Contains(f.programs, program) }

// isMember reports whether the machine's node has been a part of a cluster.
func (f *facts) isMember() bool { return f.identity.Cluster != "" }

var (
	number         = regexp.MustCompile(`\d+`)
	listenerLine   = regexp.MustCompile(`(?m)^(tcp|udp) +\S+ +\d+ +\d+ +\S*:(\d+) +\S+(?: +users:\(\("([^"]*)")?`)
	localInterface = regexp.MustCompile(`^(docker\d|br-[0-9a-f]{12}$|veth[0-9a-f]{7}$|virbr|lxcbr|lxdbr|cni|podman|paceline0$)`)
	architectures  = map[string]string{"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "armv8l": "arm"}
)

// parseFacts reads the output of the step "facts", which has arrived at the time now.
func parseFacts(output string, now time.Time) (*facts, error) {
	values := map[string]string{}
	for line := range strings.Lines(output) {
		name, encoded, _ := strings.Cut(strings.TrimSpace(line), " ")
		value, err := base64.StdEncoding.DecodeString(encoded)
		if err != nil {
			return nil, fmt.Errorf("%.40q is damaged", name)
		}
		values[name] = string(value)
	}

	system, architecture, _ := strings.Cut(values["platform"], " ")
	service := strings.Fields(values["service"])
	f := &facts{
		platform: strings.ToLower(system) + "/" + cmp.Or(architectures[architecture], architecture),
		kernel:   values["kernel"], hostName: values["host"], systemd: firstNumber(values["systemd"]),
		programs:    strings.Fields(values["programs"]),
		clockOffset: time.Unix(int64(firstNumber(values["time"])), 0).Sub(now),
		listeners:   map[string]string{},

		hasUnit:   len(service) > 0 && !slices.Contains(service, "FragmentPath="),
		isRunning: slices.Contains(service, "ActiveState=active"),
		hasData:   values["data"] != "",
		settings:  parseSettings(values["settings"]),

		installedSum: strings.TrimSuffix(values["installed"], "  -"), runningSum: strings.TrimSuffix(values["running"], "  -"),
		version: versionIn(values["version"]), previousLevel: firstNumber(values["previous"]),
	}

	if columns := strings.Fields(values["disk"]); len(columns) >= 3 {
		f.freeBytes = int64(firstNumber(columns[len(columns)-3])) << 10
	}
	for _, match := range listenerLine.FindAllStringSubmatch(values["listeners"], -1) {
		f.listeners[match[1]+"/"+match[2]] = cmp.Or(match[3], "the kernel")
	}

	var links []link
	var routes []route
	decode := func(name string, into any) error {
		if values[name] != "" && json.Unmarshal([]byte(values[name]), into) != nil {
			return fmt.Errorf("its %s is damaged", name)
		}
		return nil
	}
	err := errors.Join(decode("identity", &f.identity), decode("claim", &f.claim), decode("network", &f.network),
		decode("addresses", &links), decode("routes", &routes))
	f.setAddresses(links, routes)
	return f, err
}

// link and route are printed by ip -json.
type (
	link struct {
		Name      string `json:"ifname"`
		Addresses []struct {
			Local     netip.Addr `json:"local"`
			Temporary bool       `json:"temporary"`
		} `json:"addr_info"`
	}
	route struct {
		Destination string `json:"dst"`
		Device      string `json:"dev"`
	}
)

func (f *facts) setAddresses(links []link, routes []route) {
	var uplink string
	for _, r := range routes {
		if r.Destination == "default" {
			uplink = cmp.Or(uplink, r.Device)
		}
		if prefix, err := netip.ParsePrefix(r.Destination); err == nil && prefix.Bits() >= 8 {
			f.routes = append(f.routes, prefix)
		}
	}

	var others []netip.Addr
	for _, l := range links {
		for _, a := range l.Addresses {
			switch {
			case !a.Local.IsGlobalUnicast() || a.Temporary || localInterface.MatchString(l.Name):
			case l.Name == uplink:
				f.addresses = append(f.addresses, a.Local)
			default:
				others = append(others, a.Local)
			}
		}
	}
	f.addresses = append(f.addresses, others...)
}

// firstNumber returns the first number in a text, or 0.
func firstNumber(text string) int {
	n, _ := strconv.Atoi(number.FindString(text))
	return n
}

// versionIn returns the version in text that begins with the output of `paceline version -o json`, or "".
func versionIn(text string) string {
	var build struct {
		Version string `json:"version"`
	}
	_ = json.NewDecoder(strings.NewReader(text)).Decode(&build)
	return build.Version
}
