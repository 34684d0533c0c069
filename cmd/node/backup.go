package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/backup"
	"github.com/pacelinehq/paceline/backup/backupschedule"
	"github.com/pacelinehq/paceline/backup/backuptarget"
	"github.com/pacelinehq/paceline/backup/protection"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

var _ backupschedule.HangingTarget = (*backuptarget.Dir)(nil)

// newBackups makes what saves and restores backups, if the node has a data directory, and the leader's task that saves scheduled ones.
func (n *Node) newBackups() error {
	scheduled := scheduledBackups{cluster: n.cluster, dir: n.cfg.BackupDir}
	if n.store != nil && n.artifacts != nil {
		scheduled.service = backup.New(backup.Config{
			Node: n.cfg.Name, Cluster: n.cluster, Store: n.store, Artifacts: n.artifacts, Consoles: n.remote.consoles,
			Volumes: n.remote.volumes, Files: n.volumes.files, SpoolDir: n.cfg.DataDir, Free: freeBytesOf(n.cfg.DataDir), Log: n.log,
		})
		n.components.add(component{name: "backups", api: func(c *httpapi.Config) { c.Backups = scheduled.service }})
	}

	loop := &backupschedule.Loop{Node: n.cfg.Name, Cluster: n.cluster, Save: scheduled.save, Open: scheduled.openTarget, Log: n.log}
	n.cluster.WhileLeader("backup schedules", loop.Run)
	return nil
}

// scheduledBackups connects the schedules with the service that saves, and with their targets.
type scheduledBackups struct {
	cluster *cluster.Cluster
	service *backup.Service // nil without a data directory
	dir     string          // --backup-dir
}

// save returns no error for an incomplete backup, whose file is worth storing: it has the data of everything else.
func (sb scheduledBackups) save(ctx context.Context, w io.Writer, exclude []string) (fsm.BackupOutcome, error) {
	if sb.service == nil {
		return fsm.BackupOutcome{}, errors.New("the node has no data directory")
	}

	// What was excluded may have been deleted since, which must not end all backups.
	s := sb.cluster.State()
	exclude = slices.DeleteFunc(slices.Clone(exclude), func(part string) bool {
		kind, name, _ := strings.Cut(part, "/")
		return (kind == "keyspace" && !s.Keyspaces.Has(name)) || (kind == "volume" && !s.VolumeSets.Has(name))
	})

	summary, err := sb.service.Save(ctx, w, client.BackupOptions{Exclude: exclude}, nil)
	if summary == nil {
		return fsm.BackupOutcome{}, err
	}

	var leftOut []string
	for _, o := range summary.LeftOut {
		leftOut = append(leftOut, o.Name+" ("+o.Reason+")")
	}

	outcome := fsm.BackupOutcome{Bytes: summary.Bytes, SHA256: summary.SHA256, LeftOut: strings.Join(leftOut, ", "), Incomplete: summary.Incomplete()}
	outcome.Holds = protection.List(summary)
	return outcome, nil
}

func (sb scheduledBackups) openTarget(ctx context.Context, b *fsm.BackupSchedule) (backupschedule.Target, error) {
	if b.Dir != "" {
		return backuptarget.NewDir(sb.dir, b.Dir)
	}

	secret, err := sb.cluster.State().Secrets.Lookup(b.S3.Secret)
	if err != nil {
		return nil, err
	}
	key, err := sb.cluster.OpenSecret(ctx, secret)
	if err != nil {
		return nil, fmt.Errorf("secret %s cannot be decrypted; set it again", b.S3.Secret)
	}
	text, err := textfile.KeyText(key, b.S3.Secret)
	if err != nil {
		return nil, fmt.Errorf("secret %s cannot be read: %s, and set the secret again", b.S3.Secret, textfile.Reason(err))
	}
	return backuptarget.NewBucket(b.S3, strings.TrimSpace(string(text)))
}
