package config_test

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/privatenet"
)

// tunnelAddress follows from the key in [tunnel].
const tunnelAddress = "10.213.252.175"

func tunnel(t *testing.T) *privatenet.Network {
	own, err := privatenet.ParseMachine("203.0.113.1=hSDwCYkwp1R0i33ctD73Wg2/Og0mOBr066SpjqqbTmo=")
	must(t, err)
	return &privatenet.Network{
		Address: own.Range.Addr(), Machines: []privatenet.Machine{own}, Subnet: netip.MustParsePrefix(privatenet.DefaultSubnet), IsReady: true,
		Node: privatenet.NodeSettings{PortBase: 7700, FirstInstancePort: 20000, LastInstancePort: 29999, InstanceUID: 4242},
	}
}

func TestANodeUsesTheMachinesNetwork(t *testing.T) {
	for name, c := range map[string]struct {
		change                  func(*config.Config)
		advertise, api, refusal string
	}{
		"auto":                  {func(*config.Config) {}, tunnelAddress, "203.0.113.1:7700", ""},
		"its own API":           {func(c *config.Config) { c.PublicAPI = "n1.test:443" }, tunnelAddress, "n1.test:443", ""},
		"before all keys":       {func(c *config.Config) { c.Network.IsReady = false }, "auto", "", ""},
		"a node for tests":      {func(c *config.Config) { c.Advertise, c.PortBase = "", 7800 }, "", "", ""},
		"fewer ports":           {func(c *config.Config) { c.InstancePorts = "21000-22000" }, tunnelAddress, "203.0.113.1:7700", ""},
		"other instance ports":  {func(c *config.Config) { c.InstancePorts = "29000-31000" }, "", "", "setup --instance-ports 29000-31000"},
		"another port base":     {func(c *config.Config) { c.PortBase = 7800 }, "", "", "setup --port-base 7800"},
		"another instance user": {func(c *config.Config) { c.InstanceUser = "4243" }, "", "", "setup --instance-user 4243"},
	} {
		cfg := config.Config{Name: "n1", Advertise: "auto", InstanceUser: "4242", Network: tunnel(t)}.WithDefaults()
		c.change(&cfg)
		err := cfg.Normalise()

		switch {
		case c.refusal != "":
			if err == nil || !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("%s: got %v", name, err)
			}
		case err != nil || cfg.Advertise != c.advertise || cfg.PublicAPI != c.api:
			t.Errorf("%s: advertises %q and the API %q: %v", name, cfg.Advertise, cfg.PublicAPI, err)
		}
	}
}

func TestFirewallPorts(t *testing.T) {
	public, nodes := config.FirewallPorts(config.DefaultPortBase)
	if !slices.Equal(public, []int{80, 443, 7700, 7707, 7743, 7780, 7781}) || !slices.Equal(nodes, []int{7701, 7702, 7705, 7706, 7753, 7754}) {
		t.Errorf("public are %v, and for nodes %v", public, nodes)
	}
}
