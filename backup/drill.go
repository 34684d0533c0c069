package backup

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/backup/protection"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// mayBeEmptyHint ends the hint of a drill that has failed for lack of data.
const mayBeEmptyHint = "; if an empty volume is normal, add :may-be-empty to its --volume and save a new backup, or drill the others with --only"

// Drill verifies a backup, and loads its volumes one after the other into scratch copies, which it deletes. progress
// may be nil, and is first called when the file was read to its end. A volume that fails is no error.
func (s *Service) Drill(ctx context.Context, file io.Reader, o client.DrillOptions, progress func(client.BackupProgress)) (*client.DrillReport, error) {
	if len(namesOf(o.Only, archive.Volume)) != len(o.Only) {
		return nil, fsm.Errorf(fsm.Invalid, "drill", "", "loads only volumes").WithHint("--only takes volume/GROUP")
	}

	options := client.RestoreOptions{
		RecoveryKey: o.RecoveryKey, Only: o.Only, LoadBeforeStart: o.LoadBeforeStart, SkipDumpCheck: o.SkipDumpCheck, AllowUnisolated: o.AllowUnisolated,
	}
	source, err := s.receive(ctx, file, options, progress)
	if err != nil {
		return nil, err
	}
	defer source.spool.close()

	if err := checkOptions(options, offeredParts(source.backup)); err != nil {
		return nil, err
	}

	report := &client.DrillReport{Backup: source.backup.Summary, Volumes: []client.DrillResult{}}
	for _, part := range source.backup.Summary.Parts {
		if !strings.HasPrefix(part.Name, archive.Volume) || (len(o.Only) > 0 && !slices.Contains(o.Only, part.Name)) {
			continue
		}

		r := s.newRestorer(source)
		result := r.drill(fsm.WithRequestID(ctx, ""), part.Name)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		report.Volumes, report.Notes = append(report.Volumes, result), append(report.Notes, r.loadNotes...)
	}

	if len(o.Only) == 0 {
		report.Volumes = append(report.Volumes, omittedVolumes(source.backup)...)
	}
	return report, nil
}

// omittedVolumes fails those that a group uses, unless a user has left them out.
func omittedVolumes(b *archive.Contents) (list []client.DrillResult) {
	for _, o := range b.Summary.LeftOut {
		group, isVolume := strings.CutPrefix(o.Name, archive.Volume)
		g, exists := b.State.Groups.Get(group)
		isUnprotected := exists && !g.Deleting && b.State.BackupMethodOf(group) == ""

		switch {
		case !isVolume:
		case isUnprotected:
			hint := "exclude it with --backup none, or save it: paceline group update " + group + " --backup files"
			list = append(list, client.DrillResult{Name: o.Name, Outcome: client.DrillFailed, Reason: "the backup lacks it: " + o.Reason, Hint: hint})
		case o.Failed:
			list = append(list, client.DrillResult{Name: o.Name, Outcome: client.DrillFailed, Reason: "the backup lacks it: " + o.Reason})
		default:
			list = append(list, client.DrillResult{Name: o.Name, Outcome: client.DrillNotSaved, Reason: o.Reason})
		}
	}
	return list
}

// drill loads one part into a scratch copy, and waits until that is deleted, so that the next one has its space.
func (r *restorer) drill(ctx context.Context, part string) client.DrillResult {
	if doubt := recordedDoubt(r.backup, part); doubt != "" { // empty data would load, and be healthy
		return client.DrillResult{Name: part, Outcome: client.DrillFailed, Reason: doubt}
	}

	r.progress.report("drilling", client.BackupPart{Name: part})
	began := time.Now()

	c, err := r.createScratchCopy(ctx, part)
	if err != nil {
		result := client.DrillResult{Name: part, Outcome: client.DrillSkipped, Reason: err.Error()}
		if known, is := errors.AsType[*fsm.Error](err); is {
			result.Hint = known.Hint
		}
		return result
	}

	result := client.DrillResult{Name: part, Node: c.node, Outcome: client.DrillPassed, Reason: c.checked()}
	if err := c.load(ctx); err != nil {
		result.Outcome = client.DrillFailed
		if _, isOfNode := errors.AsType[*nodeError](err); isOfNode {
			result.Outcome = client.DrillSkipped
		}
		result.Reason, result.Hint = c.explain(err)
	} else {
		c.judgeData(&result)
	}
	result.Duration = fsm.Duration(time.Since(began).Round(time.Millisecond))

	if fate := c.awaitDeletion(ctx); fate != isDeleted {
		r.note("see: paceline volume list", "the drill of %s has used group %s; %s", part, c.name, fate)
	}
	return result
}

func (r *restorer) createScratchCopy(ctx context.Context, part string) (_ *copier, err error) {
	const randomLetters = 8

	if r.live, err = r.currentState(ctx); err != nil {
		return nil, err
	}
	c, err := r.newCopier(part, "drill-"+strings.ToLower(r.attempt[len(r.attempt)-randomLetters:]), true)
	if err != nil {
		return nil, err
	}
	return c, c.create(ctx)
}

// checked says what the start of the copy proves.
func (c *copier) checked() string {
	saved, own := c.group.Check(c.template), fsm.HealthCheck{Type: fsm.CheckNone}
	if t, exists := c.cfg.Cluster.State().Templates.Get(c.name); exists {
		own = t.CheckOrDefault()
	}

	isOfOtherPort := saved.Port != 0 && (c.template.Networking == nil || c.template.Networking.Port != saved.Port)
	proof := "it was loaded, and has started; its own health check cannot run in a copy"
	switch {
	case saved.Type == fsm.CheckNone:
		proof = "it was loaded, and has started; it has no health check"
	case saved.Type == own.Type && !isOfOtherPort:
		proof = "it was loaded, and has passed its health check"
	}
	return proof
}

// judgeData adds to a passed drill what is known of the data, and fails it if the backup has none of a group that
// should have some. A program is healthy without any, too.
func (c *copier) judgeData(result *client.DrillResult) {
	part := result.Name
	switch empty := c.backup.EmptyVolumesOf(part); {
	case len(empty) > 0:
		result.Empty, result.Hint = true, protection.EmptyHint
		result.Reason += "; but the backup has NO DATA of volume " + strings.Join(empty, ", ")

	case slices.Contains(c.emptyDumps, part):
		result.Empty, result.Hint = true, "if the group should have data, check that its dump command reads it"
		result.Reason += "; but the backup has NO DATA: its dump is the same as an empty instance's"

	case slices.Contains(c.smallDumps, part):
		result.Reason += "; but the backup may have NO DATA: its dump is no larger than an empty instance's"

	case !hasFiles(c.backup, part) && !slices.Contains(c.options.SkipDumpCheck, part):
		result.Reason += "; a second dump shows its data"
	}

	if result.Empty && c.lacksAllData(part) {
		result.Outcome = client.DrillFailed
		result.Hint += mayBeEmptyHint
	}
}

// lacksAllData reports whether a part has volumes that should have data, and all of them are empty. One empty volume
// beside others is usual, as MongoDB's /data/configdb is. An empty dump stands for all volumes of its group.
func (c *copier) lacksAllData(part string) bool {
	isDump := slices.Contains(c.emptyDumps, part)
	expected, empty := 0, 0
	for _, m := range c.template.Volumes {
		if m.IsGuest() || m.MayBeEmpty {
			continue
		}

		expected++
		if isDump || slices.Contains(c.backup.Files[part].Empty, m.Name) {
			empty++
		}
	}
	return expected > 0 && empty == expected
}
