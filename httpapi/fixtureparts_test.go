package httpapi_test

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/monitoring/audit"
)

// withAllParts gives a server every part of a node. The history and the audit trail are the real ones.
// The others change the state as the real ones do, but start no program and open no connection.
func withAllParts(t *testing.T, disks *httpapitest.Disks) func(*httpapi.Config) {
	return func(c *httpapi.Config) {
		cluster := c.Cluster.(*httpapitest.Cluster)
		withHistory(t)(c)
		c.Audit = newLoneTrail(t, cluster, c)
		c.AccessLogs = &httpapitest.AccessLogs{Items: []client.AccessRecord{{Time: cluster.Now(), Node: "n1"}, {Time: cluster.Now().Add(-time.Second), Node: "n2"}}}
		c.Artifacts = listedArtifacts{cluster}
		c.Inviter = signingInviter{cluster}
		c.Secrets = recoverableSecrets{}
		disks.Cluster = cluster
		c.Volumes = disks
		c.Keys = bulkyKeys{}
		c.SetAside = noCopies{}
		c.ShardLoads = hotShard{}
		c.Backups = emptyBackups{}
		c.Notifiers = silentNotifiers{}
		c.Fleet = fakeFleet{}
		c.NodeMetrics = func(context.Context, string) ([]byte, error) { return []byte("up 1\n"), nil }
		c.AcknowledgeLoss = func(context.Context, string) (int, error) { return 1, nil }
		c.Served = servedByTwo{}
		c.Heartbeats = &httpapitest.Hearts{}
		c.AskToLeave = func(context.Context, string) error { return nil }
	}
}

// loneTrail is the audit trail of a cluster of one.
type loneTrail struct{ *audit.Trail }

func newLoneTrail(t *testing.T, cluster *httpapitest.Cluster, c *httpapi.Config) *loneTrail {
	lone := &loneTrail{}
	trail, err := audit.Open(audit.Config{Dir: t.TempDir(), Node: c.Node, Peers: lone, Now: cluster.Now, Log: c.Logger})
	must(t, err)
	lone.Trail = trail
	return lone
}

func (l *loneTrail) AskTrail(ctx context.Context, _ string, req []byte) ([]byte, error) {
	return l.Serve(ctx, req)
}

func (l *loneTrail) AskTrails(ctx context.Context, req []byte) (answers map[string][]byte, missing []string) {
	answer, err := l.Serve(ctx, req)
	if err != nil {
		return nil, []string{"n1"}
	}
	return map[string][]byte{"n1": answer}, nil
}

// listedArtifacts keep the rows of uploads, but not their bytes.
type listedArtifacts struct{ cluster *httpapitest.Cluster }

func (a listedArtifacts) Upload(ctx context.Context, digest, name string, _ int64, body io.Reader) (*fsm.Artifact, error) {
	sum := sha256.New()
	size, err := io.Copy(sum, body)
	if err != nil || digest != fmt.Sprintf("%s%x", fsm.DigestPrefix, sum.Sum(nil)) {
		return nil, fsm.Errorf(fsm.Invalid, "upload", "", "has another digest")
	}
	return a.put(ctx, fsm.PutArtifact{Artifact: fsm.Artifact{Digest: digest, Name: name, Size: size, Nodes: []string{"n1"}}, Sent: true})
}

func (a listedArtifacts) Keep(ctx context.Context, row *fsm.Artifact) (*fsm.Artifact, error) {
	return a.put(ctx, fsm.PutArtifact{Artifact: *row})
}

func (a listedArtifacts) put(ctx context.Context, cmd fsm.PutArtifact) (*fsm.Artifact, error) {
	if _, err := a.cluster.Propose(ctx, cmd); err != nil {
		return nil, err
	}
	return a.cluster.State().Artifacts.Lookup(cmd.Artifact.Digest)
}

// signingInviter has the key of [fsmtest.Cluster.Secure]. Its first invitation is that of the examples.
type signingInviter struct{ cluster *httpapitest.Cluster }

func (i signingInviter) Invite(ctx context.Context, uses int, ttl time.Duration) (client.NewInvitation, error) {
	s, id := i.cluster.State(), httpapi.PathExamples["invitation"]
	if s.Invitations.Has(id) {
		id = fmt.Sprint("i", s.Index())
	}

	cmd := fsm.CreateInvitation{ID: id, Key: make([]byte, ed25519.PublicKeySize), Uses: uses, TTL: fsm.Duration(ttl)}
	cmd.Signature = ed25519.Sign(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), cmd.Signed())
	_, err := i.cluster.Propose(ctx, cmd)
	return client.NewInvitation{ID: id, ExpiresAt: i.cluster.Now().Add(ttl)}, err
}

func (i signingInviter) Uninvite(ctx context.Context, id string) error {
	_, err := i.cluster.Propose(ctx, fsm.DeleteInvitation{ID: id})
	return err
}

func (signingInviter) ResetAccess(context.Context) error { return nil }

type recoverableSecrets struct{ unsealed }

func (recoverableSecrets) NewRecoveryKey(context.Context, bool) (string, error) { return "key", nil }
func (recoverableSecrets) SetRecoveryKey(context.Context, []byte) error         { return nil }

// bulkyKeys give each keyspace a shard to export.
type bulkyKeys struct{ httpapitest.Keys }

func (k bulkyKeys) Keyspace(ctx context.Context, name string) (*fsm.Keyspace, error) {
	row, err := k.Keys.Keyspace(ctx, name)
	row.Shards = 1
	return row, err
}

// emptyBackups save a few bytes, and restore nothing.
type emptyBackups struct{}

func (emptyBackups) Save(_ context.Context, w io.Writer, _ client.BackupOptions, progress func(client.BackupProgress)) (*client.BackupSummary, error) {
	progress(client.BackupProgress{Step: "state"})
	_, err := io.WriteString(w, "test")
	return &client.BackupSummary{}, err
}

func (emptyBackups) Restore(context.Context, io.Reader, client.RestoreOptions, func(client.BackupProgress)) (*client.RestoreReport, error) {
	return &client.RestoreReport{}, nil
}

func (emptyBackups) Drill(context.Context, io.Reader, client.DrillOptions, func(client.BackupProgress)) (*client.DrillReport, error) {
	return &client.DrillReport{}, nil
}

type silentNotifiers struct{ anyURL }

func (silentNotifiers) Test(context.Context, *fsm.State, *fsm.Notifier) client.NotifierTest {
	return client.NotifierTest{Node: "n1"}
}
