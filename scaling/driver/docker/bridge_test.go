//go:build linux

package docker_test

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

// The loopback device stands in for a bridge. Like real engines, these name no gateway.
func TestBridge(t *testing.T) {
	const bridge = `{"Name":%q,"Id":"0123456789abcdef","Driver":"bridge","IPAM":{"Config":[{"Subnet":"fd00::/64"},{"Subnet":%q}]},"Options":{"com.docker.network.bridge.name":%q}}`
	networks := map[string]string{
		"bridge":    fmt.Sprintf(bridge, "bridge", "127.0.0.0/8", "lo"),
		"shop":      fmt.Sprintf(bridge, "shop", "127.0.0.0/8", "lo"),
		"unlisted":  fmt.Sprintf(bridge, "unlisted", "127.0.0.0/8", "lo"),
		"remote":    fmt.Sprintf(bridge, "remote", "127.0.0.0/8", ""),
		"elsewhere": fmt.Sprintf(bridge, "elsewhere", "198.18.0.0/16", "lo"),
		"lan":       `{"Name":"lan","Driver":"macvlan"}`,
	}

	for _, c := range []struct {
		networks, info string
		kind           fsm.Kind
		says           string
	}{
		{networks: "", info: `{}`},
		{networks: "shop", info: `{"SecurityOptions":["name=seccomp"]}`},
		{networks: "lan remote shop", info: `{}`},
		{networks: "shop", info: "refused"},
		{"", `{"SecurityOptions":["name=rootless"]}`, fsm.Unavailable, "is rootless"},
		{"remote", `{}`, fsm.Unavailable, "has no bridge br-0123456789ab with"},
		{"elsewhere", `{}`, fsm.Unavailable, "has no bridge lo with"},
		{"lan", `{}`, fsm.Invalid, "has type macvlan"},
		{"unlisted", `{}`, fsm.Forbidden, "--docker-allow-network unlisted"},
	} {
		n := openAt(t, standIn(t, oldestAPI, func(w http.ResponseWriter, r *http.Request) {
			name, isNetwork := strings.CutPrefix(r.URL.Path, "/networks/")
			switch {
			case isNetwork:
				_, _ = io.WriteString(w, networks[name])
			case r.URL.Path == "/info" && c.info != "refused":
				_, _ = io.WriteString(w, c.info)
			default:
				w.WriteHeader(http.StatusForbidden)
			}
		}))
		n.cfg.Networks = []string{"shop", "remote", "elsewhere", "lan"}
		n.reopen(t)

		got, err := n.Bridge(t.Context(), strings.Fields(c.networks))
		if c.says != "" {
			wantError(t, err, c.kind, c.says)
		} else if err != nil || got != (docker.Bridge{Gateway: netip.MustParseAddr("127.0.0.1"), Device: "lo"}) {
			t.Errorf("networks %q: %v, %v", c.networks, got, err)
		}
	}
}

func TestBridgeExists(t *testing.T) {
	for b, want := range map[docker.Bridge]bool{
		{Gateway: netip.MustParseAddr("127.0.0.1"), Device: "lo"}:         true,
		{Gateway: netip.MustParseAddr("198.18.0.1"), Device: "lo"}:        false,
		{Gateway: netip.MustParseAddr("127.0.0.1"), Device: "br-removed"}: false,
	} {
		if b.Exists() != want {
			t.Errorf("%v: want %t", b, want)
		}
	}
}

func TestUplinkOfABridge(t *testing.T) {
	devices := fstest.MapFS{
		"docker0/brif/veth1": {}, "veth1/ifindex": {},
		"br0/brif/veth1": {}, "br0/brif/wan0": {}, "wan0/device": {},
		"br1/brif/bond0": {}, "bond0/lower_wan1": {},
	}
	for bridge, want := range map[string]string{"docker0": "", "br0": "wan0", "br1": "bond0"} {
		if got := docker.UplinkOf(devices, bridge); got != want {
			t.Errorf("%s: got %q, want %q", bridge, got, want)
		}
	}
}
