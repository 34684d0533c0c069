// Package systemd embeds the files of the node's unit, which `paceline cluster create` installs.
package systemd

import _ "embed" // for the files

// The unit, the drop-in that runs the node as root, and the rules for the unit's temporary directories.
var (
	//go:embed paceline.service
	Unit string
	//go:embed root.conf
	RootDropIn string
	//go:embed paceline.tmpfiles
	Tmpfiles string
)
