package cli_test

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"fmt"
	"io"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// withAllParts gives the API the parts that other scripts do without, so that every command can succeed.
func withAllParts(c *httpapi.Config) {
	c.AcknowledgeLoss = func(context.Context, string) (int, error) { return 1, nil }
	cluster := c.Cluster.(*httpapitest.Cluster)
	backups := &tinyBackups{cluster: cluster}

	c.Backups = backups
	c.Secrets = backups
	c.Inviter = inviter{cluster}
	c.Keys = exportableKeys{}
	c.SetAside = oneCopy{keys: differingKeys()[:1]}
	c.Traffic = httpapitest.Traffic{}
	c.Authority = func(context.Context) (*x509.Certificate, error) {
		return &x509.Certificate{Raw: []byte("certificate")}, nil
	}
}

// tinyBackups write real files that have one dump, and restore nothing.
type tinyBackups struct {
	unsealed
	cluster *httpapitest.Cluster
	key     peer.Secret
}

func (b *tinyBackups) NewRecoveryKey(context.Context, bool) (string, error) {
	key, _ := b.cluster.State().NewestKey()
	b.cluster.Must(fsm.UpdateKeyChain{Replaces: key.Revision, Recovery: []byte{1}})
	return b.key.RecoveryText(), nil
}

func (b *tinyBackups) Save(_ context.Context, file io.Writer, _ client.BackupOptions, _ func(client.BackupProgress)) (*client.BackupSummary, error) {
	const dump = "rows"
	w, err := archive.NewWriter(file, b.key.SealKey())
	if err != nil {
		return nil, err
	}

	err = w.Section(archive.State, func() error { return b.cluster.State().WriteSnapshot(w) })
	if err != nil {
		return nil, err
	}
	err = w.Section("volume/db", func() error {
		_, err := io.WriteString(w, dump)
		return err
	})
	if err != nil {
		return nil, err
	}

	trailer := &archive.Trailer{Summary: client.BackupSummary{ID: "b", Parts: []client.BackupPart{{Name: "volume/db", Bytes: int64(len(dump))}}}}
	return &trailer.Summary, w.Finish(trailer)
}

func (*tinyBackups) Restore(_ context.Context, file io.Reader, _ client.RestoreOptions, _ func(client.BackupProgress)) (*client.RestoreReport, error) {
	_, err := io.Copy(io.Discard, file)
	return &client.RestoreReport{}, err
}

func (*tinyBackups) Drill(_ context.Context, file io.Reader, _ client.DrillOptions, _ func(client.BackupProgress)) (*client.DrillReport, error) {
	_, err := io.Copy(io.Discard, file)
	return &client.DrillReport{}, err
}

// inviter signs with the key of [fsmtest.Cluster.Secure].
type inviter struct{ cluster *httpapitest.Cluster }

func (i inviter) Invite(ctx context.Context, uses int, ttl time.Duration) (client.NewInvitation, error) {
	id := fmt.Sprint("i", i.cluster.State().Index())
	create := fsm.CreateInvitation{ID: id, Key: make([]byte, ed25519.PublicKeySize), Uses: uses, TTL: fsm.Duration(ttl)}
	create.Signature = ed25519.Sign(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), create.Signed())

	_, err := i.cluster.Propose(ctx, create)
	return client.NewInvitation{ID: id}, err
}

func (i inviter) Uninvite(ctx context.Context, id string) error {
	_, err := i.cluster.Propose(ctx, fsm.DeleteInvitation{ID: id})
	return err
}

func (inviter) ResetAccess(context.Context) error { return nil }

// exportableKeys have empty shards, and accept every import.
type exportableKeys struct{ httpapitest.Keys }

func (exportableKeys) ReadShard(context.Context, *fsm.Keyspace, int, string, func([]*store.Entry) error) error {
	return nil
}

func (exportableKeys) PutBinary(context.Context, string, string, []byte, time.Duration, *uint64) (store.Value, error) {
	return store.Value{}, nil
}

func (exportableKeys) PutMany(_ context.Context, _ string, puts []store.Put, _ *uint64) []error {
	return make([]error, len(puts))
}

// given SITUATION ARGS… brings about what only the leader or a restore can.
func given(ts *testscript.TestScript, _ bool, args []string) {
	c, group := clusterOf(ts), args[1]

	switch args[0] {
	case "blocked-cron": // GROUP NAME
		cron, err := c.State().LookupCron(group, args[2])
		ts.Check(err)
		c.Must(fsm.RecordCronBlocked{Term: fsmtest.Term, Group: group, Cron: cron.Name, Revision: cron.Revision, Since: c.Now().Add(-time.Hour)})
	case "failed-run": // GROUP INSTANCE
		run := c.State().LivingRuns(group)[0].ID
		c.Must(fsm.PlaceRun{Group: group, Run: run, Term: fsmtest.Term, ID: args[2], Node: "n1"}, fsm.StopRun{Group: group, Run: run})
	case "awaited-dump": // GROUP
		c.Must(fsm.CommitBackup{Backup: "b2", Loads: []fsm.PlannedLoad{{Group: group, Replaces: c.State().AttachedVolumes(group).DataID()}}})
	default:
		ts.Fatalf("unknown situation %s", args[0])
	}
}
