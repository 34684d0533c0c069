package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/backup/backupschedule"
	"github.com/pacelinehq/paceline/backup/backuptarget"
	"github.com/pacelinehq/paceline/backup/protection"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

var _ backupschedule.HangingTarget = (*backuptarget.Dir)(nil)

// newBackupSchedules registers the leader's task that saves scheduled backups.
func (n *Node) newBackupSchedules() error {
	loop := &backupschedule.Loop{Node: n.cfg.Name, Cluster: n.cluster, Save: n.saveScheduledBackup, Open: n.openBackupTarget, Log: n.log}
	n.cluster.WhileLeader("backup schedules", loop.Run)
	return nil
}

// saveScheduledBackup returns no error for an incomplete backup, whose file is worth storing: it has the data of everything else.
func (n *Node) saveScheduledBackup(ctx context.Context, w io.Writer, exclude []string) (fsm.BackupOutcome, error) {
	if n.backups == nil {
		return fsm.BackupOutcome{}, errors.New("the node has no data directory")
	}

	// What was excluded may have been deleted since, which must not end all backups.
	s := n.cluster.State()
	exclude = slices.DeleteFunc(slices.Clone(exclude), func(part string) bool {
		kind, name, _ := strings.Cut(part, "/")
		return (kind == "keyspace" && !s.Keyspaces.Has(name)) || (kind == "volume" && !s.VolumeSets.Has(name))
	})

	summary, err := n.backups.Save(ctx, w, client.BackupOptions{Exclude: exclude}, nil)
	if summary == nil {
		return fsm.BackupOutcome{}, err
	}

	var leftOut []string
	for _, o := range summary.LeftOut {
		leftOut = append(leftOut, o.Name+" ("+o.Reason+")")
	}

	outcome := fsm.BackupOutcome{Bytes: summary.Bytes, SHA256: summary.SHA256, LeftOut: strings.Join(leftOut, ", "), Incomplete: summary.Incomplete()}
	if s.Level() >= fsm.LevelSafeguards {
		outcome.Holds = protection.List(summary)
	}
	return outcome, nil
}

func (n *Node) openBackupTarget(ctx context.Context, b *fsm.BackupSchedule) (backupschedule.Target, error) {
	if b.Dir != "" {
		return backuptarget.NewDir(n.cfg.BackupDir, b.Dir)
	}

	secret, err := n.cluster.State().Secrets.Lookup(b.S3.Secret)
	if err != nil {
		return nil, err
	}
	key, err := n.cluster.OpenSecret(ctx, secret)
	if err != nil {
		return nil, fmt.Errorf("secret %s cannot be decrypted; set it again", b.S3.Secret)
	}
	text, err := textfile.KeyText(key, b.S3.Secret)
	if err != nil {
		return nil, fmt.Errorf("secret %s cannot be read: %s, and set the secret again", b.S3.Secret, textfile.Reason(err))
	}
	return backuptarget.NewBucket(b.S3, strings.TrimSpace(string(text)))
}
