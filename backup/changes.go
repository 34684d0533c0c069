package backup

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/fsm"
)

// changes lists what a restore has changed, up to a state, or what it would change.
func (r *restorer) changes(now *fsm.State) (list []string) {
	was := r.verb("was", "would be")
	if r.plan.restores(archive.State) {
		list = resourceChanges(r.replaced, r.committed, was)
	}
	list = append(list, r.secretChanges(now)...)

	for _, name := range r.plan.named(archive.Keyspace) {
		if r.live.Keyspaces.Has(name) {
			list = append(list, "keyspace "+name+" "+was+" replaced, and its earlier keys "+r.verb("are", "would be")+" deleted")
		} else {
			list = append(list, "keyspace "+name+" "+was+" created")
		}
	}

	for group, vs := range now.VolumeSets.All() {
		for _, change := range []string{r.loadChange(now, vs), r.obstacleChange(vs)} {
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
	case r.options.DryRun:
		return r.plannedLoad(vs)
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

// plannedLoad says what would become of a group whose load has only been rehearsed.
func (r *restorer) plannedLoad(vs *fsm.VolumeSet) string {
	loaded := "would get the backup's data in new volumes"
	if vs.Node != "" {
		loaded += " on node " + vs.Node
	}

	before, _ := r.live.VolumeSets.Get(vs.Group)
	switch {
	case vs.Fallback() != nil:
		return fmt.Sprintf("would be stopped, and %s; the present ones would stay, for: paceline volume revert %s", loaded, vs.Group)
	case before.DataID() != "":
		return "would be stopped, and " + loaded + "; the present ones would be retired copies, and a failed load would not be rolled back"
	}
	return loaded
}

// obstacleChange says what newly keeps a group from starting on its volumes, or "".
func (r *restorer) obstacleChange(vs *fsm.VolumeSet) string {
	before, existed := r.live.VolumeSets.Get(vs.Group)
	if vs.Held != "" && (!existed || before.Held == "") {
		return r.verb("is held, and starts", "would be held, and start") + " no instance: " + vs.Held
	}

	for _, v := range vs.Attached() {
		if old, _ := before.Volume(v.Name); v.State == fsm.VolumeMissing && old.State != fsm.VolumeMissing {
			return fmt.Sprintf("%s no instance, because volume %s is missing: %s", r.verb("starts", "would start"), vs.Title(v.Name), v.Reason)
		}
	}
	return ""
}

// resourceChanges lists what the replacement of one state by another has done to what users declare. was is
// the verb of its sentences.
func resourceChanges(before, after *fsm.State, was string) []string {
	list := slices.Concat(
		tableChanges("template", &before.Templates, &after.Templates, was),
		tableChanges("group", &before.Groups, &after.Groups, was),
		tableChanges("policy", &before.Policies, &after.Policies, was),
		tableChanges("autoscaler suspension", &before.Suspensions, &after.Suspensions, was),
		tableChanges("maintenance", &before.Maintenances, &after.Maintenances, was),
		tableChanges("cron", &before.Crons, &after.Crons, was),
		tableChanges("secret", &before.Secrets, &after.Secrets, was),
		tableChanges("certificate", &before.Certificates, &after.Certificates, was),
		tableChanges("ACME setting", &before.ACMESettings, &after.ACMESettings, was),
		tableChanges("notifier", &before.Notifiers, &after.Notifiers, was),
		tableChanges("backup schedule", &before.BackupSchedules, &after.BackupSchedules, was),
		tableChanges("node pool", &before.NodePools, &after.NodePools, was),
	)

	for name, k := range before.Keyspaces.All() {
		if k.HasOwners() && !after.Keyspaces.Has(name) {
			list = append(list, "keyspace "+name+" "+was+" deleted")
		}
	}
	for name, k := range after.Keyspaces.All() {
		if k.HasOwners() && !before.Keyspaces.Has(name) {
			list = append(list, "keyspace "+name+" "+was+" created")
		}
	}

	for id, i := range before.Instances.All() {
		if kept, exists := after.Instances.Get(id); !i.State.Terminal() && (!exists || kept.State.Terminal()) {
			list = append(list, "instance "+id+" of group "+i.Group+" "+was+" stopped")
		}
	}
	return list
}

func tableChanges[T any](noun string, before, after *fsm.Table[T], was string) (list []string) {
	for key, old := range before.All() {
		switch row, exists := after.Get(key); {
		case !exists:
			list = append(list, noun+" "+key+" "+was+" deleted")
		case !reflect.DeepEqual(row, old):
			list = append(list, noun+" "+key+" "+was+" changed")
		}
	}

	for key := range after.All() {
		if !before.Has(key) {
			list = append(list, noun+" "+key+" "+was+" created")
		}
	}
	return list
}
