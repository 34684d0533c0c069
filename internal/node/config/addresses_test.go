package config_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/node/config"
)

func TestAdvertisedRedisCluster(t *testing.T) {
	for name, c := range map[string]struct{ listener, peer, advertise, want string }{
		"its own address":    {"10.1.0.5:7706", "10.0.0.5:7701", "", "10.1.0.5:7706"},
		"the peers' address": {"10.0.0.5:7706", "10.0.0.5:7701", "", "10.0.0.5:7706"},
		"all addresses":      {"[::]:7706", "0.0.0.0:7701", "10.0.0.5", "10.0.0.5:7706"},
		"behind NAT":         {"10.0.0.5:7706", "10.0.0.5:7701", "192.0.2.5", "192.0.2.5:7706"},
		"only this machine":  {"127.0.0.1:7706", "10.0.0.5:7701", "", ""},
		"all on one machine": {"127.0.0.1:7706", "127.0.0.1:7701", "", "127.0.0.1:7706"},
	} {
		cfg := config.Config{RedisClusterAddr: c.listener, PeerAddr: c.peer, Advertise: c.advertise, InstanceAddress: "172.16.0.5"}
		if got := cfg.AdvertisedRedisCluster(); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
