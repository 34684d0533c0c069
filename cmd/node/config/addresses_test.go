package config_test

import (
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/config"
)

// No machine has the address 203.0.113.5, so it stands for one of a NAT gateway. Every machine has 127.0.0.1.
func TestAdvertisedRedisCluster(t *testing.T) {
	for name, c := range map[string]struct{ listener, peer, advertise, instances, want string }{
		// Release 0.4.0 sent clients to the same addresses.
		"all addresses":                    {"[::]:7706", "0.0.0.0:7701", "10.0.0.5", "", "10.0.0.5:7706"},
		"all addresses, private instances": {"[::]:7706", "0.0.0.0:7701", "203.0.113.5", "10.0.0.5", "10.0.0.5:7706"},
		"the peers' address":               {"10.0.0.5:7706", "10.0.0.5:7701", "", "", "10.0.0.5:7706"},
		"NAT":                              {"10.0.0.5:7706", "10.0.0.5:7701", "203.0.113.5", "", "203.0.113.5:7706"},
		"NAT, peers on all addresses":      {"10.0.0.5:7706", "0.0.0.0:7701", "203.0.113.5", "", "203.0.113.5:7706"},
		"NAT, private instances":           {"10.0.0.5:7706", "10.0.0.5:7701", "203.0.113.5", "10.0.0.5", "10.0.0.5:7706"},
		"all on one machine":               {"127.0.0.1:7706", "127.0.0.1:7701", "", "", "127.0.0.1:7706"},

		// Release 0.4.0 sent clients to an address where nothing listens.
		"instances on another network": {"10.0.0.5:7706", "10.0.0.5:7701", "", "172.16.0.5", "10.0.0.5:7706"},
		"peers on another network":     {"10.1.0.5:7706", "0.0.0.0:7701", "127.0.0.1", "", "10.1.0.5:7706"},
		"only this machine":            {"127.0.0.1:7706", "10.0.0.5:7701", "", "", ""},
	} {
		cfg := config.Config{RedisClusterAddr: c.listener, PeerAddr: c.peer, Advertise: c.advertise, InstanceAddress: c.instances}
		if got := cfg.AdvertisedRedisCluster(); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
