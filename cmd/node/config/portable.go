package config

// PortableDriverUsage is the help of --portable-driver.
const PortableDriverUsage = "for development: run processes without limits, isolation or volumes, and stop them with the node (default on macOS, for dev and with --allow-unconfined)"

// UsesPortableDriver reports whether the node runs processes with the portable driver on an operating system. Linux never
// chooses it without the flag. Other systems need consent to unconfined instances, which can read the cluster's keys.
func (c *Config) UsesPortableDriver(goos string) bool {
	return c.PortableDriver || (goos != "linux" && c.AllowUnconfined)
}
