package backup

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/backup/archive"
)

// changes lists what a restore has changed, up to a state.
func (r *restorer) changes(now *fsm.State) (list []string) {
	if r.plan.restores(archive.State) {
		list = resourceChanges(r.replaced, r.committed)
	}

	for _, name := range r.plan.named(archive.Keyspace) {
		if r.live.Keyspaces.Has(name) {
			list = append(list, "keyspace "+name+" was replaced, and its earlier keys are deleted")
		} else {
			list = append(list, "keyspace "+name+" was created")
		}
	}

	for group, vs := range now.VolumeSets.All() {
		for _, change := range []string{r.loadChange(now, vs), obstacleChange(r.live, vs)} {
			if change != "" {
				list = append(list, "group "+group+" "+change)
			}
		}
	}
	return list
}

// loadChange says what has become of a group whose dump was to be loaded, or "".
func (r *restorer) loadChange(now *fsm.State, vs *fsm.VolumeSet) string {
	switch {
	case r.volumes[vs.Group] == nil:
		return ""
	case vs.Loading != "":
		return "awaits its dump, and gets no traffic"
	case !r.isRouted(now, vs.Group) && r.plan.restores(archive.State):
		return "was stopped, and is back on its earlier volumes and version; secrets and the groups that link it are those of the backup"
	case !r.isRouted(now, vs.Group):
		return "was stopped, and is back on its earlier volumes"
	}

	loaded := "has the backup's data in new volumes on node " + vs.Node
	if r.wasSkipped(now, vs.Group) {
		loaded = "has new volumes, which may be empty or partly loaded, because its dump was skipped"
	}

	before, _ := r.live.VolumeSets.Get(vs.Group)
	earlier := vs.EarlierByID("")
	hasReplaced := earlier != nil && (r.volumes[vs.Group].Fallback() != nil || (before != nil && before.EarlierByID(earlier.ID()) == nil))

	switch {
	case hasReplaced:
		return fmt.Sprintf("was stopped, and %s; to return to the earlier ones on node %s: paceline volume revert %s", loaded, earlier.Node, vs.Group)
	case before.DataID() != "":
		return "was stopped, and " + loaded + "; the earlier ones are retired copies"
	}
	return loaded
}

// obstacleChange says what newly keeps a group from starting on its volumes, or "".
func obstacleChange(live *fsm.State, vs *fsm.VolumeSet) string {
	before, existed := live.VolumeSets.Get(vs.Group)
	if vs.Held != "" && (!existed || before.Held == "") {
		return "is held, and starts no instance: " + vs.Held
	}

	for _, v := range vs.Attached() {
		if old, _ := before.Volume(v.Name); v.State == fsm.VolumeMissing && old.State != fsm.VolumeMissing {
			return fmt.Sprintf("starts no instance, because volume %s is missing: %s", vs.Title(v.Name), v.Reason)
		}
	}
	return ""
}

// resourceChanges lists what the replacement of one state by another has done to what users declare.
func resourceChanges(before, after *fsm.State) []string {
	list := slices.Concat(
		tableChanges("template", &before.Templates, &after.Templates),
		tableChanges("group", &before.Groups, &after.Groups),
		tableChanges("policy", &before.Policies, &after.Policies),
		tableChanges("autoscaler suspension", &before.Suspensions, &after.Suspensions),
		tableChanges("maintenance", &before.Maintenances, &after.Maintenances),
		tableChanges("cron", &before.Crons, &after.Crons),
		tableChanges("secret", &before.Secrets, &after.Secrets),
		tableChanges("certificate", &before.Certificates, &after.Certificates),
		tableChanges("ACME setting", &before.ACMESettings, &after.ACMESettings),
		tableChanges("notifier", &before.Notifiers, &after.Notifiers),
		tableChanges("backup schedule", &before.BackupSchedules, &after.BackupSchedules),
		tableChanges("node pool", &before.NodePools, &after.NodePools),
	)

	for name, k := range before.Keyspaces.All() {
		if k.Owners != "" && !after.Keyspaces.Has(name) {
			list = append(list, "keyspace "+name+" was deleted")
		}
	}
	for name, k := range after.Keyspaces.All() {
		if k.Owners != "" && !before.Keyspaces.Has(name) {
			list = append(list, "keyspace "+name+" was created")
		}
	}

	for id, i := range before.Instances.All() {
		if kept, exists := after.Instances.Get(id); !i.State.Terminal() && (!exists || kept.State.Terminal()) {
			list = append(list, "instance "+id+" of group "+i.Group+" was stopped")
		}
	}
	return list
}

func tableChanges[T any](noun string, before, after *fsm.Table[T]) (list []string) {
	for key, old := range before.All() {
		switch row, exists := after.Get(key); {
		case !exists:
			list = append(list, noun+" "+key+" was deleted")
		case !reflect.DeepEqual(row, old):
			list = append(list, noun+" "+key+" was changed")
		}
	}

	for key := range after.All() {
		if !before.Has(key) {
			list = append(list, noun+" "+key+" was created")
		}
	}
	return list
}
