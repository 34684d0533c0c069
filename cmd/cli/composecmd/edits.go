package composecmd

import (
	"context"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/filecmd"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
)

// Under Docker Compose, a restart is the usual way to load an edited file. Here a version has a copy of each mounted file, so a
// restart that is to load one needs a new version.

// uploadEdits uploads the mounted files of members that have been edited, and sets their edits. It warns of each member that
// may restart with old files.
func (v *verbs) uploadEdits(ctx context.Context, p *project, members []*member) error {
	deployed := map[string][]fsm.FileMount{}
	var services []string
	for _, m := range members {
		if m.isOrphan || m.Deleting {
			continue
		}

		t, err := p.client.GetTemplateVersion(ctx, m.Template, m.Version, command.Strong)
		if err != nil {
			p.out.Notef("warning: the mounted files of %s, if it has any, stay as they were uploaded: %v", m.service, err)
			continue
		}
		if len(t.Files) > 0 {
			deployed[m.Name] = t.Files
			services = append(services, m.service)
		}
	}
	if len(services) == 0 {
		return nil
	}

	edits, err := v.findEdits(ctx, p, services, deployed)
	if err != nil {
		p.out.Notef("warning: the mounted files of %s stay as they were uploaded, because yours cannot be compared: %v", strings.Join(services, ", "), err)
		return ctx.Err()
	}

	for _, m := range members {
		if e := edits[m.Name]; e != nil {
			if err := v.uploadEditsOf(ctx, p, m, e); err != nil {
				return err
			}
		}
	}
	return nil
}

func (v *verbs) findEdits(ctx context.Context, p *project, services []string, deployed map[string][]fsm.FileMount) (map[string]*filecmd.MountEdits, error) {
	files, err := v.load(ctx, &compose.Selection{Services: services, NoDeps: true})
	if err != nil {
		return nil, err
	}
	return filecmd.FindMountEdits(ctx, p.out, p.client, files, deployed)
}

func (v *verbs) uploadEditsOf(ctx context.Context, p *project, m *member, e *filecmd.MountEdits) error {
	warn := func(paths []string, why string) {
		p.out.Notef("warning: %s keeps the OLD content of %s: %s", m.service, strings.Join(paths, ", "), why)
	}

	if len(e.Redefined) > 0 {
		warn(e.Redefined, "its mounts were last applied with other settings; run: paceline compose up -d")
	}
	if len(e.Paths) == 0 {
		return nil
	}
	if v.options.Name != "" && len(v.options.Files) == 0 { // Docker Compose would not read this directory at all
		warn(e.Paths, "with -p, this directory may be another project's; to upload its files, add -f")
		return nil
	}

	err := e.Upload(ctx, p.out.OnStderr(), p.client)
	if client.CodeOf(err) == fsm.Forbidden {
		warn(e.Paths, "this token may not upload files; restart with a deployer's token")
		return nil
	}
	if err != nil {
		return err
	}

	m.edits = e
	return nil
}

// deployEdits begins the rollout of a member's version with its edited files. It returns nil if the group has them already.
func (p *project) deployEdits(ctx context.Context, m *member, opts ...client.Option) (*fsm.Rollout, error) {
	newest, err := p.client.GetTemplate(ctx, m.Template, command.Strong)
	if err != nil {
		return nil, err
	}

	// The edits replace all mounts of the version that was compared, so the group must still have that one.
	g, err := p.client.GetGroup(ctx, m.Name, command.Strong)
	if err != nil {
		return nil, err
	}
	if !g.Release().SameVersion(m.Release()) {
		return nil, fsm.Errorf(fsm.Conflict, "service", m.service, "has got another version during the restart").WithHint("restart it again")
	}

	req := client.DeployRequest{Template: map[string]any{"files": m.edits.Files}}
	done, err := p.client.Deploy(ctx, m.Name, req, slices.Concat(opts, []client.Option{client.IfRevision(g.Revision)})...)
	if err != nil {
		return nil, err
	}

	p.out.Notef("%s gets the edited %s", m.service, strings.Join(m.edits.Paths, ", "))
	p.warnOfLostPull(ctx, m, newest)
	return done.Rollout, nil
}

// warnOfLostPull reports a newer digest of a member's tag, which was waiting in the template for an up. The next up keeps the digest
// of the newest version, and that is now the older one.
func (p *project) warnOfLostPull(ctx context.Context, m *member, before *fsm.Template) {
	after, err := p.client.GetTemplate(ctx, m.Template, command.Strong)
	if err != nil || after.Image == before.Image {
		return
	}

	tag, _, _ := strings.Cut(after.Image, "@")
	if strings.HasPrefix(before.Image, tag+"@") {
		p.out.Notef("warning: %s keeps its image, and the next up will too; for the newer one, repeat: paceline compose pull %[1]s", m.service)
	}
}
