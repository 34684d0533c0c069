package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// syncTimeout bounds the sync of loaded volumes, which may have gigabytes to write.
const syncTimeout = 15 * time.Minute

// loader loads the dump of one group into volumes that nothing was loaded into yet.
type loader struct {
	*restorer
	group string
	// volumes is their [fsm.VolumeSet.LoadID].
	volumes string
	load    *fsm.VolumeLoad
	// node has them, and is as it was before the restore command began.
	node *fsm.Node
	// empty is the dump of an instance without data, if one was taken, and saved is that of the backup.
	empty, saved dumpDigest
	// uncleanEnd says how the instance which had the dump has ended, if it may not have saved it.
	uncleanEnd *uncleanEnd
}

// loadDump runs a group's restore command, at most once on the same volumes: a second run would find half of the data.
// The group is routed only when an instance that has started on the loaded data has shown it.
func (r *restorer) loadDump(ctx context.Context, group string) error {
	vs, err := r.emptyVolumes(ctx, group)
	if err != nil {
		return err
	}

	l := &loader{restorer: r, group: group, volumes: vs.LoadID(), load: vs.Load}
	if vs.AwaitsFiles() {
		return l.loadFiles(ctx)
	}

	fill := l.loadAndStop
	if l.isBeforeStart() {
		fill = l.loadBeforeStart
	}
	if err := fill(ctx); err != nil {
		return err
	}

	i, err := l.awaitInstance(ctx, 0)
	if err != nil {
		return err
	}
	if err := l.checkServed(ctx, i); err != nil {
		return err
	}
	if err := l.sync(ctx); err != nil {
		return err
	}

	r.synced = append(r.synced, group)
	return l.finish(ctx, i)
}

func (l *loader) isBeforeStart() bool { return l.load.BeforeStart }

// emptyVolumes returns volumes that nothing was loaded into yet.
func (r *restorer) emptyVolumes(ctx context.Context, group string) (*fsm.VolumeSet, error) {
	if doubt := recordedDoubt(r.backup, r.partOf(group)); doubt != "" {
		r.note("check the data; an older backup may have more", "%s: %s", r.partOf(group), doubt)
	}
	if vs := r.volumes[group]; vs != nil {
		return vs, nil
	}

	res, err := r.propose(ctx, fsm.ResetLoad{
		Group: group, Backup: r.backup.Summary.ID, Attempt: r.attempt, BeforeStart: r.loadsBeforeStart(group), Files: hasFiles(r.backup, r.partOf(group)),
	})
	if err != nil {
		return nil, err
	}

	vs, is := res.Value.(*fsm.VolumeSet)
	if !is {
		return nil, fmt.Errorf("node %s is behind the cluster", r.cfg.Node)
	}
	r.volumes[group] = vs
	return vs, nil
}

// loadAndStop runs the restore command inside an instance, and stops that instance. Nothing tells whether the command
// has written files that the program must open, or has sent it data that it must save.
func (l *loader) loadAndStop(ctx context.Context) error {
	i, err := l.awaitInstance(ctx, l.earlierStopSpan())
	if err != nil {
		return err
	}

	if l.checksDump() {
		l.empty, _ = l.dump(ctx, i) // without data, there may be no file to dump
	}
	if err := l.feed(ctx, i); err != nil {
		return err
	}

	if _, err := l.propose(ctx, fsm.StopInstances{Instances: []string{i.ID}, Cause: "a restart after its dump was loaded"}); err != nil {
		return err
	}
	stopped, err := l.awaitStop(ctx, i)
	if err != nil {
		return err
	}

	l.uncleanEnd = uncleanEndOf(stopped)
	return nil
}

// loadBeforeStart runs the restore command on its own. The group's instance is launched when it has succeeded.
func (l *loader) loadBeforeStart(ctx context.Context) error {
	if _, err := l.propose(ctx, fsm.StartLoadRun{Group: l.group, Attempt: l.attempt}); err != nil {
		return err
	}

	run, err := l.awaitRun(ctx)
	if err != nil {
		return err
	}
	return l.feed(ctx, run)
}

// feed sends the group's dump to its restore command.
func (l *loader) feed(ctx context.Context, i *fsm.Instance) error {
	commands, err := l.commands(i)
	if err != nil {
		return err
	}
	if l.node, err = l.cfg.Cluster.State().Nodes.Lookup(i.Node); err != nil {
		return err
	}
	if err := l.file.SkipTo(l.partOf(l.group)); err != nil {
		return err
	}

	digest := newDigester()
	input := streamFunc(func(b []byte) (int, error) {
		n, err := io.TeeReader(l.file, digest).Read(b)
		l.progress.report("restoring", client.BackupPart{Name: l.partOf(l.group), Bytes: digest.bytes})
		return n, err
	})
	if err := l.exec(ctx, i, commands.Restore, commands.TimeoutOrDefault(), input, nil); err != nil {
		return err
	}
	if _, err := l.file.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		return fmt.Errorf("%s exited before it had read the whole dump", commands.Restore[0])
	}

	l.saved = digest.sum()
	return nil
}

func (l *loader) commands(i *fsm.Instance) (*fsm.BackupCommands, error) {
	commands := commandsOf(l.cfg.Cluster.State(), i.Release())
	if commands == nil {
		return nil, fmt.Errorf("%s has no restore command", i.Release())
	}
	return commands, nil
}

func (l *loader) sync(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()

	l.progress.report("syncing", client.BackupPart{Name: l.partOf(l.group)})
	return l.cfg.Volumes.Sync(ctx, l.node, l.group, l.volumes)
}

// errUnconfirmed marks a load that may have been finished.
var errUnconfirmed = errors.New("the cluster has not confirmed the end of its load")

// finish routes the group. It succeeds also if only the response is lost.
func (l *loader) finish(ctx context.Context, checked *fsm.Instance) error {
	_, failure := l.propose(ctx, fsm.FinishLoad{Group: l.group, Volumes: l.volumes, Instance: checked.ID})
	if failure == nil {
		return nil
	}

	if l.hasLoaded(l.newestState(context.WithoutCancel(ctx)), l.group) {
		return nil
	}
	if fsm.KindOf(failure) == fsm.UnknownOutcome {
		return fmt.Errorf("%w: %w", errUnconfirmed, failure)
	}
	return failure
}

func (r *restorer) loadsBeforeStart(group string) bool {
	return slices.Contains(r.options.LoadBeforeStart, r.partOf(group))
}
