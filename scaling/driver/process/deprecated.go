//go:build linux

package process

import (
	"slices"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// otherSample resolves "@sample" for a [Config] with the deprecated SelfPath.
func (d *Driver) otherSample(s driver.Spec) (file string, argv []string, err error) {
	file = d.cfg.SelfPath
	argv = slices.Concat([]string{file}, d.cfg.SelfArgs, s.Args)
	return file, argv, d.cfg.user().checkReadable(s.Command, file)
}
