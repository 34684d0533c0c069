package config

import (
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/routing/nodeaddr"
	"github.com/pacelinehq/paceline/scaling/pool/provider"
	"github.com/pacelinehq/paceline/scaling/pool/provider/command"
)

// Pools is the part of [Config] for the machines of node pools.
type Pools struct {
	// Command is the executable that creates, deletes and lists machines.
	Command string
	// DownloadURL is where new machines get the files of "make dist".
	DownloadURL string
	// Provider takes the place of Command, as in the simulation; it is not a flag.
	Provider provider.Provider
}

func (c *Pools) flags(f *pflag.FlagSet) {
	f.StringVar(&c.Command, "pool-command", c.Command, "executable that creates, deletes and lists the machines of node pools while this node leads; set it on every voter")
	f.StringVar(&c.DownloadURL, "pool-download-url", c.DownloadURL, "URL of a directory with the files of \"make dist\", from which new machines install this node's version; {version} stands for that version (default: the image must have it)")
}

func (c *Pools) check(bad reportFunc) {
	if c.DownloadURL != "" && !isSafeDownloadURL(c.DownloadURL) {
		bad("pool-download-url", "must be an https:// URL, or an http:// URL with a private IP address, and have no query")
	}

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
	if c.Pools.Provider != nil || c.Pools.Command == "" {
		return c.Pools.Provider
	}
	return &command.Provider{Path: c.Pools.Command, DownloadURL: c.Pools.DownloadURL, Settings: c.poolSettings()}
}

// poolSettings returns the flags that the nodes of pools take over: those of [Config.JoinCommand].
func (c Config) poolSettings() map[string][]string {
	settings := map[string][]string{}
	for _, flag := range c.changedSharedFlags() {
		settings[flag.Name] = flagValues(flag.Value)
	}

	for _, l := range c.httpsListeners() {
		if addr := c.joinAddress(l); addr != Off {
			settings[l.flag] = []string{addr}
		}
	}
	return settings
}

// isSafeDownloadURL reports whether a file name can be appended to a URL, and the internet cannot change what is downloaded.
func isSafeDownloadURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || strings.ContainsAny(text, "?#") {
		return false
	}

	ip, err := netip.ParseAddr(u.Hostname())
	isPrivate := err == nil && nodeaddr.IsPrivate(ip)
	return u.Scheme == "https" || (u.Scheme == "http" && isPrivate)
}
