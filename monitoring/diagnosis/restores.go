package diagnosis

import "time"

// dumpAwaited reports the groups whose dump a restore has not loaded yet. Those that wait for them need no finding of their own.
func dumpAwaited(d *diagnosis) {
	for _, g := range d.groups {
		if d.State.AwaitedDump(g.Name) != "" {
			g.isBlocked = true
		}
		if !d.State.IsLoading(g.Name) {
			continue
		}

		vs := d.State.AttachedVolumes(g.Name)
		hint := "if no restore is running, restore the same file again; or give up the dump: paceline backup skip-dump " + g.Name + " --yes"
		if vs.Fallback() != nil {
			hint = "wait for the restore; if it fails or has died, the group returns to its earlier volumes by itself"
		}
		d.report(g.Name, time.Time{}, hint,
			"group %s awaits the files or the dump of backup %s; until then it gets no traffic, and groups that link it do not start", g.Name, vs.Loading)
	}
}

func restoreUnfinished(d *diagnosis) {
	for _, k := range d.State.StagedKeyspaces() {
		d.report(k.Name, time.Time{}, "if no restore is running, restore again, or free the memory: paceline keyspace delete "+k.Name,
			"keyspace %s holds the keys of %s for a restore that has not finished", k.Name, k.Staged.Name)
	}
}
