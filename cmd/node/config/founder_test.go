package config_test

import (
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/config"
)

func TestFoundsClusterIfEmpty(t *testing.T) {
	const peer, gossip, other = "10.0.0.1:7701", "10.0.0.1:7702", "10.0.0.2:7701"

	for name, test := range map[string]struct {
		config config.Config
		want   bool
	}{
		"no address":               {config.Config{}, true},
		"itself":                   {config.Config{Join: []string{peer, gossip}, ClusterKeyFile: "key"}, true},
		"itself and another":       {config.Config{Join: []string{peer, other}, ClusterKeyFile: "key"}, false},
		"itself, and expects more": {config.Config{Join: []string{peer}, ClusterKeyFile: "key", BootstrapExpect: 3}, false},
		"made by cluster create":   {config.Config{Join: []string{peer}}, false},
	} {
		if got := test.config.FoundsClusterIfEmpty(peer, gossip); got != test.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
