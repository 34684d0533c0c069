package fake

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// VolumeUsers implements [driver.VolumeDriver].
func (d *Driver) VolumeUsers(_ context.Context, _ string, volumes []driver.Volume) (users []string, _ error) {
	isAsked := func(own driver.Volume) bool {
		return slices.ContainsFunc(volumes, func(v driver.Volume) bool { return v.ID == own.ID })
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	for id, r := range d.rows {
		if r.status.Phase == driver.Running && slices.ContainsFunc(r.volumes, isAsked) {
			users = append(users, id)
		}
	}
	slices.Sort(users)
	return users, nil
}

// VolumeOwner implements [driver.VolumeDriver]; instances in memory have no user.
func (d *Driver) VolumeOwner() (uid, gid int, ok bool) { return 0, 0, false }
