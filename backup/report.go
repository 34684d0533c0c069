package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// notes collects what a restore leaves to do.
type notes struct {
	*restorer
	ctx  context.Context
	now  *fsm.State
	list []client.RestoreNote
}

func (n *notes) add(hint, format string, args ...any) {
	n.list = append(n.list, client.RestoreNote{Message: fmt.Sprintf(format, args...), Hint: hint})
}

func (r *restorer) note(hint, format string, args ...any) {
	r.loadNotes = append(r.loadNotes, client.RestoreNote{Message: fmt.Sprintf(format, args...), Hint: hint})
}

// afterRestore finds what is missing or paused after the state was restored.
var afterRestore = []func(*notes){
	(*notes).leftOut, (*notes).tokens, (*notes).secrets, (*notes).paused, (*notes).machines, (*notes).recoveryKey, (*notes).clusterName,
}

func (r *restorer) report(ctx context.Context) *client.RestoreReport {
	n := &notes{restorer: r, ctx: ctx, now: r.cfg.Cluster.State(), list: r.loadNotes}
	if r.plan.resumes || r.plan.restores(archive.State) {
		for _, find := range afterRestore {
			find(n)
		}
	}

	n.downNodes()
	n.list = append(n.list, r.emptyVolumeNotes(r.plan.restored)...)

	report := &client.RestoreReport{Backup: r.backup.Summary, DryRun: r.options.DryRun, Kept: r.plan.kept, Changes: r.changes(n.now)}
	report.Restored = slices.DeleteFunc(slices.Clone(r.plan.restored), func(name string) bool {
		group, isDump := strings.CutPrefix(name, archive.Volume)
		return isDump && !r.options.DryRun && !r.hasLoaded(n.now, group)
	})

	n.keyspaces()
	if slices.ContainsFunc(r.plan.named(archive.Keyspace), r.hasFencingNumbers) {
		report.FencingFloor = uint64(replica.FirstNumber(max(r.plan.minRevision, r.live.Revision())))
		n.fencing(report.FencingFloor)
	}

	n.durableKeys()

	report.Notes = n.list
	return report
}

// downNodes warns of the instances that may still write to replaced volumes. A node that is only cut off does not
// learn of the restore, and its proxy goes on serving them.
func (n *notes) downNodes() {
	for _, group := range n.plan.named(archive.Volume) {
		vs, _ := n.live.VolumeSets.Get(group)
		if vs.DataID() == "" {
			continue
		}

		if node, isMember := n.live.Nodes.Get(vs.Node); !isMember || node.State == fsm.NodeStateDown {
			n.add("turn that machine off, or two instances will run on different data",
				"node %s does not respond, but may still run group %s on its earlier volumes, and accept writes", vs.Node, group)
		}
	}
}

func (r *restorer) emptyVolumeNotes(parts []string) (list []client.RestoreNote) {
	for _, part := range parts {
		for _, title := range r.backup.EmptyVolumesOf(part) {
			list = append(list, client.RestoreNote{Message: "the backup has no data of volume " + title})
		}
	}
	return list
}

func (n *notes) leftOut() {
	for _, o := range n.backup.Summary.LeftOut {
		hint := ""
		switch kind, name, _ := strings.Cut(o.Name, "/"); kind + "/" {
		case archive.Artifact:
			hint = "upload it again: paceline artifact upload FILE"
		case archive.Volume:
			hint = "adopt a copy, or abandon it; see: paceline volume list"
		case archive.Keyspace:
			if k, exists := n.now.Keyspaces.Get(name); exists && k.IsStored() && !n.live.Keyspaces.Has(name) {
				hint = "it is empty now"
			}
		}
		n.add(hint, "%s is not in the backup: %s", o.Name, o.Reason)
	}

	for name, saved := range n.backup.State.Keyspaces.All() {
		k, exists := n.now.Keyspaces.Get(name)
		if exists && saved.HasOwners() && k.IsStored() {
			n.add("", "keyspace %s of group %s was not restored, because the nodes store a keyspace of that name", name, saved.Owners)
		}
	}
}

func (n *notes) tokens() {
	for _, t := range n.backup.Tokens {
		if n.now.Tokens.Has(t.Name) || t.Expired(n.cfg.Cluster.Now()) {
			continue
		}

		create := "paceline token create " + t.Name + " --role " + t.Role
		if len(t.Groups) > 0 {
			create += " --groups '" + strings.Join(t.Groups, ",") + "'"
		}
		if len(t.Data) > 0 {
			create += " --data '" + strings.Join(t.Data, ",") + "'"
		}
		n.add("if it is still needed: "+create, "token %s cannot be restored", t.Name)
	}
}

func (n *notes) secrets() {
	for name, secret := range n.now.Secrets.All() {
		if _, err := n.cfg.Cluster.OpenSecret(n.ctx, secret); err != nil {
			n.add("set it again: paceline secret set "+name+" < FILE", "secret %s cannot be decrypted", name)
		}
	}
}

// paused names what was active in the backup, and is paused because the other cluster may still be running.
func (n *notes) paused() {
	for key, c := range n.now.Crons.All() {
		if saved, exists := n.backup.State.Crons.Get(key); exists && c.Paused && !saved.Paused {
			n.add("paceline cron update "+c.Group+" "+c.Name+" --paused=false", "cron %s is paused", key)
		}
	}
	for name, notifier := range n.now.Notifiers.All() {
		if saved, exists := n.backup.State.Notifiers.Get(name); exists && notifier.Paused && !saved.Paused {
			n.add("paceline notifier update "+name+" --paused=false", "notifier %s is paused", name)
		}
	}
	for name, schedule := range n.now.BackupSchedules.All() {
		if saved, exists := n.backup.State.BackupSchedules.Get(name); exists && schedule.Paused && !saved.Paused {
			n.add("paceline backup schedule set "+name+" --paused=false", "backup schedule %s is paused", name)
		}
	}
	if settings, exists := n.now.ACME(); exists && settings.Paused {
		n.add("see: paceline status", "certificates are served, but ACME is paused and renews none")
	}
}

func (n *notes) machines() {
	if n.backup.Summary.ClusterID == n.now.ClusterID() {
		return
	}

	for _, name := range n.backup.State.MachineGroups() {
		g, _ := n.backup.State.Groups.Get(name)
		n.add(fmt.Sprintf("terminate them at the provider if the old cluster is gone; then run `paceline group update %s --min %d` and `paceline autoscaler resume %[1]s`", name, g.MinSize),
			"group %s is scaled to 0 and suspended, and its earlier machines are not managed by this cluster", name)
	}
}

func (n *notes) recoveryKey() {
	if len(recoveryKeyOf(n.now)) == 0 {
		n.add("paceline cluster recovery-key FILE", "this cluster has no recovery key yet, so it cannot save backups")
	}
}

// clusterName warns that a cluster without a name does not get the settings of the backup's cluster. A restore does not name it,
// because it may be only a copy.
func (n *notes) clusterName() {
	saved := n.backup.State.ClusterName()
	if saved != "" && n.now.ClusterName() == "" {
		n.add("if it replaces that cluster: paceline cluster rename "+saved,
			"the backup is of cluster %s, but this cluster has no name, so a deploy would reset what paceline.%[1]s.yaml sets", saved)
	}
}

func (n *notes) keyspaces() {
	for _, name := range n.plan.named(archive.Keyspace) {
		saved, _ := n.backup.State.Keyspaces.Get(name)
		if k, exists := n.now.Keyspaces.Get(name); exists && k.Replicas < saved.Replicas {
			n.add("add nodes; see: paceline keyspace status "+name, "keyspace %s has %d of its %d replicas, for lack of nodes", name, k.Replicas, saved.Replicas)
		}
		if k, exists := n.now.Keyspaces.Get(name); exists && k.DatabaseNumber() != saved.DatabaseNumber() {
			n.add("paceline keyspace update "+name+" --database N", "keyspace %s is not Redis database %d, which another keyspace is", name, saved.DatabaseNumber())
		}
	}
}

// durableKeys names the restored durable keys that do not work yet, and the groups that were restored without theirs.
func (n *notes) durableKeys() {
	for name, k := range n.now.Keyspaces.All() {
		if !k.IsDurableData() || k.Staged != nil {
			continue
		}

		isRestored := n.plan.restores(archive.Keyspace + name)
		_, _, isUsed := n.now.DurableKeyspaces(k.Durable)
		if isRestored {
			n.repeatedWork(k, isUsed)
		}
		if isRestored && !isUsed {
			n.add("deploy the group with --durable", "keyspace %s has the durable keys of group %s, which does not use them now", name, k.Durable)
		}
		if !isRestored && n.plan.restores(archive.State) && !n.live.Keyspaces.Has(name) {
			n.add("restore keyspace/"+name+" too, with --only and --again", "the durable keys of group %s were not restored, and are empty", k.Durable)
		}
	}
}

// repeatedWork says that the tasks, alarms and messages in a restored keyspace run again.
func (n *notes) repeatedWork(k *fsm.Keyspace, isUsed bool) {
	switch {
	case k.AlarmsPaused:
		n.add("paceline keyspace update "+k.Name+" --alarms-paused=false",
			"the alarms of group %s are paused, and so are its messages and tasks; once they are resumed, the backup's tasks run, even those that have run since it was saved", k.Durable)
	case isUsed:
		n.add("", "the tasks, alarms and messages of group %s run again from the backup, even those that have run since it was saved", k.Durable)
	}

	if isUsed && n.backup.State.Level() < fsm.LevelDefaults {
		n.add("if they charge cards or send mail, compare with the provider's records",
			"the backup is from below feature level %d, so tasks that group %s has started since may run again under new IDs", fsm.LevelDefaults, k.Durable)
	}
}

// hasFencingNumbers reports whether the revisions of a saved keyspace can fence a lock. Those of durable keys can repeat.
func (r *restorer) hasFencingNumbers(keyspace string) bool {
	k, exists := r.backup.State.Keyspaces.Get(keyspace)
	return exists && !k.IsDurable() && !k.Multi()
}

func (n *notes) fencing(floor uint64) {
	const check = "if another system has seen a higher one, restore with --again and --fence-above"

	summary := &n.backup.Summary
	now := n.cfg.Cluster.Now()
	switch {
	case floor >= maxExactNumber:
		n.add("", "new revisions of keys are above 2^53, so JavaScript and Lua must treat them as text")
	case summary.ClusterID == n.now.ClusterID():
	case summary.CreatedAt.After(now):
		n.add(check, "the backup is from the future by this cluster's clock, so the margin of fencing numbers ignores its age")
	case ageMargin(summary, now) == maxAgeMargin:
		n.add(check, "the backup is so old that the margin of fencing numbers no longer grows with its age")
	}
}
