package config

import (
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/internal/provider"
)

// Pools is the part of [Config] for the machines of node pools.
type Pools struct {
	// Command is the executable that creates, deletes and lists machines.
	Command string
	// Provider takes the place of Command, as in the simulation; it is not a flag.
	Provider provider.Provider
}

func (c *Pools) flags(f *pflag.FlagSet) {
	f.StringVar(&c.Command, "pool-command", c.Command, "executable that creates, deletes and lists the machines of node pools while this node leads; set it on every voter")
}

func (c *Pools) check(bad reportFunc) {
	if c.Command == "" {
		return
	}

	if !filepath.IsAbs(c.Command) {
		bad("pool-command", "%q must be the absolute path of an executable, without arguments", c.Command)
		return
	}

	// A missing file does not stop the node: the pools report it while this node leads.
	info, err := os.Stat(c.Command)
	if err == nil && info.Mode()&0o002 != 0 {
		bad("pool-command", "is world-writable, so instances can change it; run chmod o-w %s", shellWord(c.Command))
	}
}

// PoolProvider returns the provider of node pools, or nil if the node has none.
func (c *Config) PoolProvider() provider.Provider {
	return c.Pools.Provider
}
