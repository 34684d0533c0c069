package backup

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// The margin by which the revision of the state is raised above that of a backup. The cluster that saved it has gone
// on to later epochs, which the backup cannot know.
const (
	baseMargin      = 1 << 23
	marginPerSecond = 32
	maxAgeMargin    = 1 << 26
	// maxExactNumber is the first integer that JavaScript and Lua cannot tell from the next.
	maxExactNumber = 1 << 53
)

// plan is what a restore will do. It follows from the backup, the live state and the options alone.
type plan struct {
	// resumes says that the backup was committed before, and only dumps are left to load.
	resumes bool
	// restored and kept name the state, keyspaces and volumes, in the order of the file, or single secrets.
	restored, kept []string
	minRevision    uint64
	// shortfall is the error of a plan that resumes, even if it succeeds: it does not load what was rolled back.
	shortfall error
}

func (p *plan) restores(name string) bool { return slices.Contains(p.restored, name) }

// named returns the names of what is restored of one kind, such as [archive.Volume].
func (p *plan) named(kind string) []string { return namesOf(p.restored, kind) }

func namesOf(parts []string, kind string) (names []string) {
	for _, part := range parts {
		if name, is := strings.CutPrefix(part, kind); is {
			names = append(names, name)
		}
	}
	return names
}

// offeredParts returns what can be restored of a backup, apart from single secrets.
func offeredParts(b *archive.Contents) []string {
	offered := []string{archive.State}
	for _, part := range b.Summary.Parts {
		if !strings.HasPrefix(part.Name, archive.Artifact) {
			offered = append(offered, part.Name)
		}
	}
	return offered
}

func newPlan(b *archive.Contents, live *fsm.State, o client.RestoreOptions, now time.Time) (*plan, error) {
	if len(namesOf(o.Only, archive.Secret)) > 0 {
		return planSecrets(b, live, o)
	}

	offered := offeredParts(b)
	if err := checkOptions(o, offered); err != nil {
		return nil, err
	}

	last := live.LastRestore()
	if !o.Again && (last.Backup == b.Summary.ID || len(awaitedDumps(b, live)) > 0) {
		return planResume(b, live, o.Only)
	}

	for _, name := range o.Replace {
		if !slices.Contains(offered, name) {
			return nil, fsm.Errorf(fsm.Invalid, "backup", "", "has nothing to replace %.100q with", name).WithHint("it has: %s", strings.Join(offered, ", "))
		}
	}

	p := &plan{minRevision: fencingRevision(&b.Summary, live, o.FenceAbove, now)}
	keepsState := o.KeepLive && b.Summary.ClusterID == live.ClusterID() // if it is empty here, its groups were deleted
	for _, name := range offered {
		isKept := (name == archive.State && keepsState) || p.isLive(live, name)
		switch {
		case len(o.Only) > 0 && !slices.Contains(o.Only, name):
		case len(o.Only) > 0, slices.Contains(o.Replace, name), !isKept:
			p.restored = append(p.restored, name)
		default:
			p.kept = append(p.kept, name)
		}
	}

	if (len(p.kept) > 0 && !o.KeepLive) || len(p.restored) == 0 {
		return nil, fsm.Errorf(fsm.Conflict, "backup", "", "would overwrite live data: %s", strings.Join(p.kept, ", ")).
			WithHint("name what to overwrite, as in --replace %s; --keep-live keeps the rest", strings.Join(p.kept, ","))
	}
	if err := p.checkNotRepeated(b, live); err != nil {
		return nil, err
	}
	return p, cmp.Or(p.check(b, live), p.checkLinks(b, live, o.Force))
}

// checkOptions refuses options that contradict each other, or name what the backup does not offer.
func checkOptions(o client.RestoreOptions, offered []string) error {
	if len(o.Only) > 0 && (len(o.Replace) > 0 || o.KeepLive) {
		return fsm.Errorf(fsm.Invalid, "restore", "", "cannot combine --only with --replace or --keep-live").WithHint("--only overwrites what it names, and keeps all else")
	}

	dumps := slices.Concat(o.LoadBeforeStart, o.SkipDumpCheck)
	for _, name := range slices.Concat(o.Only, dumps) {
		if !slices.Contains(offered, name) {
			return fsm.Errorf(fsm.Invalid, "backup", "", "has no part %.100q", name).WithHint("it has: %s; name a secret as secret/NAME", strings.Join(offered, ", "))
		}
	}
	for _, name := range dumps {
		if !strings.HasPrefix(name, archive.Volume) {
			return fsm.Errorf(fsm.Invalid, "backup", "", "has no dump in %s", name).WithHint("--load-before-start and --skip-dump-check take volume/GROUP")
		}
	}
	return nil
}

// checkNotRepeated refuses to replace data again while the backup's last restore is unfinished. Whoever repeats a
// command with --again wants the remaining dumps, and would lose what was written since. Those that were rolled
// back remain too, and only --again loads them.
func (p *plan) checkNotRepeated(b *archive.Contents, live *fsm.State) error {
	awaited := awaitedDumps(b, live)
	if len(awaited) == 0 {
		return nil
	}

	remaining := slices.Concat(awaited, rolledBackDumps(b, live))
	for _, name := range p.restored {
		if name != archive.State && !slices.Contains(remaining, name) {
			return fsm.Errorf(fsm.Conflict, "backup", b.Summary.ID, "was restored except for %s; --again would also replace %s", strings.Join(awaited, ", "), name).
				WithHint("leave out --again to load the remaining dumps, or give them up first: `paceline backup skip-dump %s --yes`", strings.TrimPrefix(awaited[0], archive.Volume))
		}
	}
	return nil
}

// isLive reports whether restoring something would overwrite live data. The state is decided first: if it is kept, so
// are the volumes that it does not have, or that await another backup.
func (p *plan) isLive(live *fsm.State, name string) bool {
	if keyspace, is := strings.CutPrefix(name, archive.Keyspace); is {
		k, exists := live.Keyspaces.Get(keyspace)
		return exists && (k.IsStored() || !p.restores(archive.State))
	}
	if group, is := strings.CutPrefix(name, archive.Volume); is {
		vs, _ := live.VolumeSets.Get(group)
		return vs.DataID() != "" || !p.restores(archive.State)
	}
	return live.HasLiveState()
}

// check finds what the commit would refuse, before keys are loaded in vain.
func (p *plan) check(b *archive.Contents, live *fsm.State) error {
	next := live
	if p.restores(archive.State) {
		next = b.State
	}
	if next.Level() > live.Level() {
		return fsm.Errorf(fsm.Unavailable, "cluster", "", "is at feature level %d, but the backup's state needs level %d", live.Level(), next.Level()).
			WithHint("upgrade every node and remove any --hold-feature-level, then restore the backup again")
	}

	for _, group := range p.named(archive.Volume) {
		if err := checkLoadable(b, archive.Volume+group, next, group); err != nil {
			return err
		}
	}
	if err := live.CheckSetsOfRestore(next, p.named(archive.Volume)); err != nil {
		return err
	}
	for _, name := range p.named(archive.Keyspace) {
		if k, exists := live.Keyspaces.Get(name); exists && k.HasOwners() && next == live {
			return fsm.Errorf(fsm.Conflict, "keyspace", name, "belongs to group %s now, and cannot be replaced", k.Owners).WithHint("delete it first: paceline keyspace delete %s", name)
		}
		if k, exists := b.Keyspace(name); exists {
			if err := cmp.Or(live.ValidateKeyspace(k), next.CheckRestoredKeyspace(name, k)); err != nil {
				return err
			}
		}
	}
	return nil
}

func awaitedDumps(b *archive.Contents, live *fsm.State) (names []string) {
	for _, part := range b.Summary.Parts {
		group, isDump := strings.CutPrefix(part.Name, archive.Volume)
		if isDump && live.IsLoading(group) && !live.IsCopy(group) && live.AttachedVolumes(group).Loading == b.Summary.ID {
			names = append(names, part.Name)
		}
	}
	return names
}

// planResume loads the dumps that an earlier restore of the backup has left, or only some of them.
func planResume(b *archive.Contents, live *fsm.State, only []string) (*plan, error) {
	awaited, rolledBack := awaitedDumps(b, live), rolledBackDumps(b, live)
	isNotAwaited := func(name string) bool { return !slices.Contains(awaited, name) }

	switch {
	case len(awaited) == 0 && len(rolledBack) > 0:
		return nil, fsm.Errorf(fsm.Conflict, "backup", b.Summary.ID, "was already used for a restore in which %s was rolled back, so nothing was changed", strings.Join(rolledBack, ", ")).
			WithHint("%s", retryHint(rolledBack...))
	case len(awaited) == 0:
		return nil, fsm.Errorf(fsm.Conflict, "backup", b.Summary.ID, "was already used for a restore at %s, so nothing was changed", live.LastRestore().At.UTC().Format(time.RFC3339)).
			WithHint("to restore from it once more, even another part, add --again; the parts that you name then lose their later writes")
	case slices.ContainsFunc(only, isNotAwaited):
		return nil, fsm.Errorf(fsm.Conflict, "backup", b.Summary.ID, "has an unfinished restore, so nothing was changed").
			WithHint("load its remaining dumps first, with --only %s", strings.Join(awaited, ","))
	}

	p := &plan{resumes: true, restored: awaited}
	switch {
	case len(only) > 0:
		p.restored = slices.DeleteFunc(awaited, func(name string) bool { return !slices.Contains(only, name) })
	case len(rolledBack) > 0:
		p.shortfall = fsm.Errorf(fsm.Conflict, "backup", b.Summary.ID, "was restored except for %s, which was rolled back", strings.Join(rolledBack, ", ")).
			WithHint("%s", retryHint(rolledBack...))
	}
	return p, nil
}

// fencingRevision returns the revision above which new epochs must lie.
func fencingRevision(b *client.BackupSummary, live *fsm.State, above uint64, now time.Time) uint64 {
	asked := replica.EpochOf(replica.Number(above)) + 1
	if b.ClusterID == live.ClusterID() && live.Revision() >= b.Revision { // this cluster knows its later epochs
		return asked
	}
	return max(asked, b.Revision+baseMargin+ageMargin(b, now))
}

func ageMargin(b *client.BackupSummary, now time.Time) uint64 {
	age := max(0, now.Sub(b.CreatedAt)/time.Second)
	return min(uint64(age)*marginPerSecond, maxAgeMargin)
}
