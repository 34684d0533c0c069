package diagnosis_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// gapStep changes a secured cluster that has no data and no notifier.
type gapStep func(*cluster)

func withNotifier(c *cluster) {
	c.Must(fsm.PutSecret{Secret: "hook", Sealed: []byte{1}}, fsm.PutNotifier{Notifier: fsm.Notifier{Name: "ops", URLSecret: "hook"}})
}

func withRecoveryKey(c *cluster) {
	chain, _ := c.State().NewestKey()
	c.Must(fsm.UpdateKeyChain{Replaces: chain.Revision, Recovery: []byte{1}})
}

func withSchedule(c *cluster) {
	withRecoveryKey(c)
	c.Must(fsm.PutBackupSchedule{Schedule: fsm.BackupSchedule{Name: "nightly", At: "0 3 * * *", Dir: "backups"}})
}

func withKeys(k fsm.Keyspace, bytes int64) gapStep {
	return func(c *cluster) {
		c.addKeyspace(k, "n1", "n2", "n3")
		c.in.KeyspaceBytes = map[string]int64{"carts": bytes}
	}
}

func withDurableKeys(c *cluster) {
	c.GroupWithTurns("cart")
	c.in.KeyspaceBytes = map[string]int64{}
	for name, k := range c.State().Keyspaces.All() {
		if k.IsDurableData() {
			c.in.KeyspaceBytes[name] = 1
		}
	}
}

func withVolume(c *cluster) {
	c.VolumeGroup("db")
	c.RunOnVolumes("db", "db-1", "n1")
}

func withoutJoin(node string, hasUnit bool) gapStep {
	return func(c *cluster) {
		c.in.Reports[node] = diagnosis.Report{At: c.in.Now, LacksJoin: true, HasUnit: hasUnit}
	}
}

func TestGaps(t *testing.T) {
	keys := withKeys(fsm.Keyspace{}, 1)
	all := func(c *cluster) {
		keys(c)
		withoutJoin("n1", true)(c)
	}

	for name, test := range map[string]struct {
		steps []gapStep
		codes []string
		// says is a part of the first gap's message and command, which a line feed joins.
		says string
	}{
		"a new cluster": {nil, []string{"no_notifier"}, "paceline notifier create ops"},
		"a notifier":    {[]gapStep{withNotifier}, nil, ""},
		"all gaps":      {[]gapStep{all}, []string{"no_backup", "no_notifier", "no_join_address"}, "\npaceline cluster recovery-key "},

		"no admin":       {[]gapStep{all, func(c *cluster) { c.in.IsForAdmin = false }}, nil, ""},
		"dev":            {[]gapStep{all, func(c *cluster) { c.in.IsSecured = false }}, nil, ""},
		"no leader":      {[]gapStep{all, func(c *cluster) { c.in.Cluster.Leader = "" }}, nil, ""},
		"an older state": {[]gapStep{all, func(c *cluster) { c.in.Age = time.Minute }}, nil, ""},

		"keys":              {[]gapStep{withNotifier, withRecoveryKey, keys}, []string{"no_backup"}, "keyspace carts; store a bucket's secret access key, and create one\npaceline secret set"},
		"durable keys":      {[]gapStep{withNotifier, withDurableKeys}, []string{"no_backup"}, "backs up the durable keys of cart;"},
		"a schedule":        {[]gapStep{withNotifier, keys, withSchedule}, nil, ""},
		"an empty keyspace": {[]gapStep{withNotifier, withKeys(fsm.Keyspace{}, 0)}, nil, ""},
		"keys in memory":    {[]gapStep{withNotifier, withKeys(fsm.Keyspace{InMemory: true}, 1)}, nil, ""},

		"a volume with a warning":         {[]gapStep{withNotifier, withVolume, func(c *cluster) { c.expect("volume_unprotected db") }}, []string{"no_backup"}, "volume db/data"},
		"a volume that has no data yet":   {[]gapStep{withNotifier, func(c *cluster) { c.VolumeGroup("db") }}, nil, ""},
		"a volume that was saved by hand": {[]gapStep{withNotifier, withVolume, (*cluster).confirmBackup}, []string{"no_backup"}, "volume db/data"},

		"no join in the unit": {[]gapStep{withNotifier, withoutJoin("n1", true)}, []string{"no_join_address"},
			`printf '\nPACELINE_JOIN=10.0.0.2:7701,[fd00::3]:7701\n' >> /etc/paceline/paceline.env` + "\nsystemctl restart paceline"},
		"no join by hand": {[]gapStep{withNotifier, withoutJoin("n3", false)}, []string{"no_join_address"}, "--join '10.0.0.1:7701,10.0.0.2:7701'"},
		"two without":     {[]gapStep{withNotifier, withoutJoin("n2", false), withoutJoin("n3", false)}, []string{"no_join_address"}, "node n2 has"},
		"voters first": {[]gapStep{withNotifier, withoutJoin("n3", false), func(c *cluster) { c.in.Cluster.Members[0].Role = "nonvoter" }},
			[]string{"no_join_address"}, "'10.0.0.2:7701,10.0.0.1:7701'"},
		"an address with a quote": {[]gapStep{withNotifier, withoutJoin("n3", false), func(c *cluster) { c.in.PeerAddrs["n1"] = "a';id;':7701" }},
			[]string{"no_join_address"}, "--join '10.0.0.2:7701'"},
		"a single node": {[]gapStep{withNotifier, withoutJoin("n1", true), func(c *cluster) { c.in.Cluster.Members = c.in.Cluster.Members[:1] }}, nil, ""},
		"no report":     {[]gapStep{withNotifier, func(c *cluster) { delete(c.in.Reports, "n2") }}, nil, ""},
		"an old report": {[]gapStep{withNotifier, withoutJoin("n2", true), func(c *cluster) { c.in.Now = c.in.Now.Add(time.Hour) }}, nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.Must(fsm.CloseCluster{Key: make([]byte, 32)})
			c.in.IsForAdmin, c.in.IsSecured = true, true
			c.in.PeerAddrs = map[string]string{"n1": "10.0.0.1:7701", "n2": "10.0.0.2:7701", "n3": "[fd00::3]:7701"}
			for _, step := range test.steps {
				step(c)
			}

			c.in.State = c.State()
			gaps := diagnosis.Gaps(c.in)

			var codes []string
			for _, gap := range gaps {
				codes = append(codes, gap.Code)
			}
			if !slices.Equal(codes, test.codes) {
				t.Fatalf("got %+v, want %q", gaps, test.codes)
			}
			if len(gaps) > 0 {
				contains(t, gaps[0].Message+"\n"+gaps[0].Command, test.says)
			}
		})
	}
}
