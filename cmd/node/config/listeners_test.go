package config_test

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/cmd/node/config"
)

// normalised returns c as a node called n1 would use it.
func normalised(c config.Config) (config.Config, error) {
	c.Name = "n1"
	c = c.WithDefaults()
	err := c.Normalise()
	return c, err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// What does not fit together is refused before anything listens.
func TestAddresses(t *testing.T) {
	for _, c := range []struct {
		name string
		cfg  config.Config
		want string
	}{
		{"a port in --bind", config.Config{Bind: "10.0.0.1:7700"}, "use --port-base to set the ports"},
		{"a base without room", config.Config{PortBase: 65500}, "--port-base must be between"},
		{"strangers", config.Config{Added: []*config.AddedServer{{Flag: "xds-addr", Addr: "0.0.0.0:7754"}}}, "--insecure is required for --xds-addr 0.0.0.0:7754:"},
		{"nobody knows who", config.Config{OpenAPI: "all"}, "--open-api must be on, container or off"},
		{"nobody gets here", config.Config{Advertise: "10.0.0.1", PeerAddr: "127.0.0.1:7701"}, "add --bind 10.0.0.1"},
		{"no address to tell", config.Config{Bind: "0.0.0.0", Insecure: true}, "--advertise is required with 0.0.0.0:7701"},
	} {
		_, err := normalised(c.cfg)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: want an error with %q, got %v", c.name, c.want, err)
		}
	}
}

// A node that names an address for others listens there for them, and for the clients of
// its services.
func TestAddressesForOthers(t *testing.T) {
	c, err := normalised(config.Config{Advertise: "10.0.0.1"})
	must(t, err)
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	c.Flags(flags)

	for flag, want := range map[string]string{
		"peer-addr": "0.0.0.0:7701", "gossip-addr": "0.0.0.0:7702", "traffic-addr": "0.0.0.0:7780",
		"api-addr": "0.0.0.0:7700", "redis-addr": "0.0.0.0:7705", "dns-addr": "off",
	} {
		if got := flags.Lookup(flag).Value.String(); got != want {
			t.Errorf("--%s is %s, want %s", flag, got, want)
		}
	}
}
