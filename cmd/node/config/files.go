package config

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
)

// unitEnvFile is the EnvironmentFile of the systemd unit.
const unitEnvFile = "/etc/paceline/paceline.env"

// IsStartedByUnit reports whether this process belongs to Paceline's systemd unit, whose ConfigurationDirectory has the file of settings.
func IsStartedByUnit() bool { return os.Getenv("CONFIGURATION_DIRECTORY") == filepath.Dir(unitEnvFile) }

// SecretFiles returns the files that instances must not read, by flag; "" where a flag is not set.
func (c *Config) SecretFiles() map[string]string {
	return map[string]string{
		"config":               c.File,
		"cluster-key-file":     c.ClusterKeyFile,
		"token-file":           c.TokenFile,
		"api-key":              c.APIKey,
		"traffic-key":          c.TrafficKey,
		"webhook-key-file":     c.Webhook.KeyFile,
		"prometheus-auth-file": c.Prometheus.AuthFile,
	}
}

// HiddenPaths lists what instances must not open. It names the parts of the data directory,
// because each may be a link to another disk, or be named by --allow.
func (c *Config) HiddenPaths() []string {
	files := append(slices.Sorted(maps.Values(c.SecretFiles())), unitEnvFile)
	dir, err := os.UserConfigDir()
	if err == nil {
		files = append(files, filepath.Join(dir, "paceline", "cluster.key"), filepath.Join(dir, "paceline", "login.json"))
	}

	paths := regularFiles(files...)
	logins := filepath.Join(dir, "paceline", "logins")
	if _, missing := os.Stat(logins); err == nil && missing == nil {
		paths = append(paths, logins)
	}

	for _, part := range []string{
		"admin.json", "artifacts", "audit", "buffers", "containers", "history", "instances", "keys", "launch-secrets",
		"raft", "raft/snapshots", "raft/wal", "store", "unpacked", "volumes",
	} {
		paths = append(paths, filepath.Join(c.DataDir, part))
	}
	return paths
}

// ReadOnlyPaths lists what instances must not change, because the node executes or trusts it.
func (c *Config) ReadOnlyPaths() []string {
	binary, _ := os.Executable() // "" if it is not known
	return regularFiles(binary, InstalledPath(), c.Pools.Command, c.APICert, c.TrafficCert, c.Webhook.CAFile, c.Prometheus.CAFile)
}

// InstalledPath returns the path by which this program was started, with its links: what a restart would execute.
// It must first be called before the file is replaced.
func InstalledPath() string { return installedPath() }

var installedPath = sync.OnceValue(func() string {
	resolved, _ := os.Executable() // "" if it is not known
	path, err := exec.LookPath(os.Args[0])
	if err == nil {
		path, err = filepath.Abs(path)
	}
	if err != nil {
		return resolved
	}

	if target, err := filepath.EvalSymlinks(path); err != nil || target != resolved {
		return resolved
	}
	return path
})

// regularFiles leaves out what is missing, and pipes and devices such as /dev/null.
func regularFiles(paths ...string) []string {
	return slices.DeleteFunc(paths, func(path string) bool {
		info, err := os.Stat(path)
		return err != nil || !info.Mode().IsRegular()
	})
}
