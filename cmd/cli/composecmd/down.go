package composecmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/keyspacecmd"
	"github.com/pacelinehq/paceline/cmd/cli/volumecmd"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// downFlags are the flags of down.
type downFlags struct{ deletesVolumes, removesOrphans, yes bool }

func (v *verbs) down() *cobra.Command {
	var f downFlags
	cmd := v.memberVerb("down", "Stop and delete services; their volumes are kept", "paceline compose down\npaceline compose down -v --remove-orphans",
		func(ctx context.Context, p *project, named []string) error { return p.down(ctx, v.In, named, f) })
	cmd.Long = cmd.Short + `.

It deletes the groups of the services in all profiles, with their policies and crons. Volumes, secrets
and image digests stay, so a later up continues with the same data.

With -v it also deletes the data of named and anonymous volumes, after you have confirmed their list.
External volumes stay, as do those for a directory of the project and those that have left the files.
Durable keys stay too: only "paceline keyspace delete" deletes them.`

	flags := cmd.Flags()
	flags.BoolVarP(&f.deletesVolumes, "volumes", "v", false, "also delete the services' volumes, which cannot be undone")
	flags.BoolVar(&f.removesOrphans, "remove-orphans", false, "also delete the services that have left the files")
	flags.BoolVarP(&f.yes, "yes", "y", false, "do not ask before deleting volumes")
	return cmd
}

// down deletes the named services, or all. Nothing is stopped before the cluster has accepted a plan and the user has confirmed.
func (p *project) down(ctx context.Context, in *command.Input, named []string, f downFlags) error {
	if f.deletesVolumes && p.files == nil {
		return exit.Usagef("down -v needs the project's files, which say which volumes are external").WithHint(errNoFile.Hint)
	}

	members := p.choose(named)
	if f.removesOrphans && len(named) == 0 {
		members = p.members
	}
	deletion := deletionOf(members)
	if len(deletion.Delete) > 0 {
		if _, err := p.client.Plan(ctx, deletion); err != nil {
			return err
		}
	}

	kept, err := p.volumesOf(ctx, members, named)
	if err != nil {
		return err
	}
	var doomed []client.Volume
	if f.deletesVolumes {
		doomed = slices.DeleteFunc(slices.Clone(kept), func(v client.Volume) bool { return p.files.OutlivesDown(v.Name) })
		kept = slices.DeleteFunc(kept, func(v client.Volume) bool { return !p.files.OutlivesDown(v.Name) })
	}
	if err := volumecmd.ConfirmDeletion(ctx, in, p.out, p.name, f.yes, doomed); err != nil {
		return err
	}

	if err := p.deleteGroups(ctx, members); err != nil {
		return err
	}
	if err := volumecmd.DeleteConfirmed(ctx, p.out.OnStderr(), p.client, doomed); err != nil {
		return err
	}

	p.noteWhatStays(members, kept, len(named) == 0)
	for _, m := range members {
		keyspacecmd.NoteKeptDurableKeys(ctx, p.out, p.client, m.Name)
	}
	return p.out.Say("project %s: %s and %s deleted", p.name, format.Count(len(members), "service"), format.Count(len(doomed), "volume"))
}

// deletionOf returns the request that deletes groups together, so that shared volumes and links among them are no obstacle.
func deletionOf(members []*member) client.ApplyRequest {
	req := client.ApplyRequest{Items: []client.Description{}}
	for _, m := range members {
		if !m.Deleting {
			req.Delete = append(req.Delete, fsm.Ref{Kind: fsm.KindGroup, Name: m.Name})
		}
	}
	return req
}

// deleteGroups stops members in order, deletes them, and waits until they are gone.
func (p *project) deleteGroups(ctx context.Context, members []*member) error {
	if err := p.stop(ctx, members); err != nil {
		return err
	}

	var meta client.Meta
	if deletion := deletionOf(members); len(deletion.Delete) > 0 {
		if _, err := p.client.Apply(ctx, deletion, client.Capture(&meta)); err != nil {
			return err
		}
	}

	for _, m := range members {
		if err := await.Gone(ctx, p.out, patience, "group "+m.Name, meta.Index, command.ReaderOf(p.client.GetGroup, m.Name)); err != nil {
			return err
		}
	}
	return nil
}

// volumesOf returns the volumes of members, and those that an earlier down has left of the named services, or of all in the files.
func (p *project) volumesOf(ctx context.Context, members []*member, named []string) ([]client.Volume, error) {
	isMember, isInFiles := map[string]bool{}, map[string]bool{}
	for _, m := range members {
		isMember[m.Name] = true
	}
	for _, s := range p.services() {
		isInFiles[s.Group] = len(named) == 0 || slices.Contains(named, s.Name)
	}

	volumes, err := command.AllPages(ctx, p.client.ListVolumes, command.Strong)
	return slices.DeleteFunc(volumes, func(v client.Volume) bool {
		isLeft := isInFiles[v.Group] && v.State == client.VolumeUnused // a living group of that name may be another project's
		return v.ID == "" || (!isMember[v.Group] && !isLeft)
	}), err
}

// noteWhatStays names the volumes that down has kept, and after a down of the whole project its orphans.
func (p *project) noteWhatStays(deleted []*member, kept []client.Volume, isWhole bool) {
	for _, v := range kept {
		p.out.Notef("note: volume %s is kept; to delete its data: paceline volume delete %[1]s", v.Title())
	}
	for _, m := range p.members {
		if isWhole && !slices.Contains(deleted, m) {
			p.out.Notef("note: service %s is not in the files, and is kept; --remove-orphans deletes it", m.service)
		}
	}
}
