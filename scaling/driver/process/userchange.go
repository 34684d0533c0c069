//go:build linux

package process

import (
	"maps"
	"slices"
)

// OtherUsers returns the user IDs, by instance ID, of the running instances that have another user
// than new ones get, and the user ID of new ones. Only instances from before a restart can differ.
func (d *Driver) OtherUsers() (current map[string]int, next int) {
	d.mu.Lock()
	all := slices.Collect(maps.Values(d.instances))
	d.mu.Unlock()

	current, next = map[string]int{}, d.cfg.user().uid
	for _, i := range all {
		r := i.record()
		u, err := userOf(r)
		if err == nil && u.uid != next { // with an error the process has ended
			current[r.ID] = u.uid
		}
	}
	return current, next
}
