package config

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// maxStoreMemoryMiB keeps sums and percentages of the limit from overflowing.
const maxStoreMemoryMiB = 1 << 30

// reportFunc records one problem with a flag.
type reportFunc func(flag, format string, args ...any)

// Normalise fills in what depends on the machine and refuses what cannot
// work, naming every problem at once.
func (c *Config) Normalise() error {
	var problems []string
	bad := func(flag, format string, args ...any) {
		problems = append(problems, "--"+flag+" "+fmt.Sprintf(format, args...))
	}
	if c.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			bad("name", "is not set and the host name cannot be determined: %v", err)
		}
		c.Name, _, _ = strings.Cut(strings.ToLower(host), ".")
	}
	if !fsm.ValidName(c.Name) {
		bad("name", "%q must match %s", c.Name, fsm.NamePattern)
	}
	if c.Zone != "" && !fsm.ValidName(c.Zone) {
		bad("zone", "%q must match %s", c.Zone, fsm.NamePattern)
	}
	if c.BootstrapExpect < 1 {
		bad("bootstrap-expect", "must be at least 1")
	}
	if c.BootstrapExpect > 1 && len(c.Join) == 0 {
		bad("join", "is required when --bootstrap-expect is greater than 1; use the same list on every node")
	}
	if c.Profile != "lan" && c.Profile != "wan" {
		bad("profile", "must be lan or wan")
	}
	if c.ShutdownDelay < 0 || c.ShutdownDelay > 5*time.Minute {
		bad("shutdown-delay", "must be between 0 and 5m")
	}
	if c.RestartGrace != nil && (*c.RestartGrace < 0 || *c.RestartGrace > fsm.MaxRestartGrace) {
		bad("restart-grace", "must be between 0 and 1h")
	}
	if c.PressureAfter < 0 {
		bad("pressure-after", "must not be negative")
	}
	if c.StoreMemoryMiB < 0 || c.StoreMemoryMiB > maxStoreMemoryMiB {
		bad("store-memory", "must be between 0 (the default) and %d MiB", maxStoreMemoryMiB)
	}
	if c.EvaluationInterval < 100*time.Millisecond {
		bad("evaluation-interval", "must be at least 100ms")
	}
	if _, _, err := c.PortRange(); err != nil {
		bad("instance-ports", "%v", err)
	}
	for _, a := range c.Allow {
		if !filepath.IsAbs(a) {
			bad("allow", "%q must be an absolute path", a)
		}
	}
	c.fillAddresses(bad)
	if _, _, err := c.User(); err != nil {
		bad("instance-user", "%v", err)
	}
	if c.InstanceTasks < 0 {
		bad("instance-tasks", "must not be negative")
	}
	c.checkHold(bad)
	c.checkBinds(bad)
	c.useNetwork(bad)
	c.checkOpen(bad)
	c.checkTraffic(bad)
	c.checkHTTPS(bad)
	c.checkInternal(bad)
	c.Docker.check(bad)
	c.Webhook.check(bad)
	c.Pools.check(bad)
	c.Prometheus.check(bad)
	if len(c.Allow) > 0 && c.ExposesDockerSocket() {
		bad("allow", "would give programs root access, because their user can open the Docker socket; %s", DockerSocketRemedy)
	}
	c.checkBackupDir(bad)
	if c.DebugAddr != "" && !IsLoopback(c.DebugAddr) {
		bad("debug-addr", "%q must be a loopback address, because /debug/pprof has no authentication", c.DebugAddr)
	}
	if len(problems) > 0 {
		return fsm.Errorf(fsm.Invalid, "configuration", "", "%s", strings.Join(problems, "; "))
	}
	dir, err := filepath.Abs(c.DataDir)
	c.DataDir = dir
	return err
}

// checkBackupDir keeps backups apart from the data directory, which some recoveries empty.
func (c *Config) checkBackupDir(bad reportFunc) {
	if c.BackupDir == "" {
		return
	}

	contains := func(outer, inner string) bool {
		path, err := filepath.Rel(outer, inner)
		return err == nil && filepath.IsLocal(path)
	}
	data, _ := filepath.Abs(c.DataDir) // its error is reported later
	if !filepath.IsAbs(c.BackupDir) || contains(data, c.BackupDir) || contains(c.BackupDir, data) {
		bad("backup-dir", "%q must be an absolute path that is neither inside --data-dir nor above it", c.BackupDir)
	}
}

// checkTraffic checks what the proxy is told. Its address accepts
// unauthenticated clients by design.
func (c *Config) checkTraffic(bad reportFunc) {
	if _, err := c.TrustedNetworks(); err != nil {
		bad("trusted-proxies", "%v", err)
	}
	if c.ProxyProtocol && len(c.TrustedProxies) == 0 {
		bad("proxy-protocol", "requires --trusted-proxies; otherwise any client could spoof its address")
	}
	if (c.TrafficCert == "") != (c.TrafficKey == "") {
		bad("traffic-cert", "and --traffic-key must be set together")
	}
	if (c.APICert == "") != (c.APIKey == "") {
		bad("api-cert", "and --api-key must be set together")
	}
	if c.AccessLog < 0 || c.AccessLog > 1 {
		bad("access-log", "must be between 0 and 1")
	}
}

// TrustedNetworks parses the networks of trusted proxies; an address is a network of
// one.
func (c *Config) TrustedNetworks() ([]netip.Prefix, error) {
	var list []netip.Prefix
	for _, s := range c.TrustedProxies {
		p, err := netip.ParsePrefix(s)
		if a, err2 := netip.ParseAddr(s); err2 == nil {
			p, err = netip.PrefixFrom(a, a.BitLen()), nil
		}
		if err != nil {
			return nil, fmt.Errorf("%q must be an IP address or a network such as 10.0.0.0/8", s)
		}
		list = append(list, p)
	}
	return list, nil
}

// PortRange parses --instance-ports.
func (c *Config) PortRange() (from, to int, err error) {
	if _, err := fmt.Sscanf(c.InstancePorts, "%d-%d", &from, &to); err != nil || from < 1 || to > 65535 || from > to {
		return 0, 0, fmt.Errorf("%q must be a range such as 20000-29999", c.InstancePorts)
	}
	return from, to, nil
}

// checkHold also refuses a level that is too high: it would hold nothing, and the upgrade would be final.
func (c *Config) checkHold(bad reportFunc) {
	canHold := c.HoldFeatureLevel >= fsm.OldestLevel && c.HoldFeatureLevel <= fsm.NewestLevel
	if c.HoldFeatureLevel != 0 && !canHold {
		bad("hold-feature-level", "must be between %d (release %s) and %d (this version); an upgrade from an earlier release cannot be rolled back",
			fsm.OldestLevel, fsm.OldestRelease, fsm.NewestLevel)
	}
}
