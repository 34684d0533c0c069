package fsm_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

var update = flag.Bool("update", false, "write the golden files of this version anew")

// goldenLog is a log with every command, as the first version wrote it.
func goldenLog(t *testing.T) []fsm.LogEntry {
	t.Helper()
	node := fsm.Node{Name: "n1", Incarnation: 1, Zone: "a", Drivers: []string{"process"}, Resources: fsm.Resources{CPU: 2, MemoryMiB: 4096}, API: "127.0.0.1:7700", Version: "1"}
	templ := fsm.Template{
		Name: "web", Driver: "process", Command: "@sample", Args: []string{"-v"},
		Resources: fsm.Resources{CPU: 0.5, MemoryMiB: 64}, Environment: map[string]string{"B": "2", "A": "1"},
		HealthCheck: &fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/healthz"}, Stop: &fsm.Stop{Signal: "INT"},
		Labels: map[string]string{"team": "core"}, PricePerHour: 0.25,
	}
	preloading := fsm.PutTemplate{Template: fsm.Template{
		Name: "preloading", Driver: "process", Command: "@sample", Environment: map[string]string{"LD_PRELOAD": "/x.so"}, AllowedEnv: []string{"LD_PRELOAD"},
	}}
	log := []fsm.LogEntry{
		entryOf(t, 1, fsm.InitCluster{ID: "01GOLDEN"}, fsm.RegisterNode{Node: node}, fsm.PutTemplate{Template: templ}),
		entryOf(t, 2,
			fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MinSize: 1, MaxSize: 5, Desired: 2, Zones: []string{"a"}}},
			fsm.PutPolicy{Policy: fsm.Policy{Group: "web", Name: "up", Metric: "cpu", Operator: fsm.Greater, Threshold: 70, Direction: fsm.Up, Adjustment: 1, Cooldown: 30e9}},
			fsm.LaunchInstances{Group: "web", Term: 1, Cause: "below desired", Launches: []fsm.Launch{{ID: "01A", Node: "n1"}, {ID: "01B", Node: "n1"}}}),
		entryOf(t, 3,
			fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "01A", State: fsm.Starting}}},
			fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "01A", State: fsm.Running, Address: "127.0.0.1:20000", PID: 7, Incarnation: 1}}},
			fsm.RecordDecision{Term: 1, Decision: fsm.Decision{Group: "web", From: 2, To: 3, Winner: "up", Metrics: map[string]float64{"cpu": 85.5}, Reason: "cpu is 85.5, above 70"}},
			fsm.SetDesired{Group: "web", To: 4}, fsm.DrainNode{Node: "n1", Drain: true, Reason: "upgrade"}),
		entryOf(t, 4,
			fsm.StopInstances{Instances: []string{"01B"}, Cause: "scale-in"}, fsm.ForgetInstances{Instances: []string{"01B"}},
			fsm.PutTemplate{Template: fsm.Template{Name: "old", Driver: "process", Command: "@sample"}}, fsm.DeleteTemplate{Template: "old"},
			fsm.NodeDown{Node: "n1", Incarnation: 1, Term: 1, Reason: "no contact"},
			fsm.PutGroup{Group: fsm.Group{Name: "gone", Template: "web", MaxSize: 1}}, fsm.DeleteGroup{Group: "gone"}, fsm.RemoveGroup{Group: "gone"},
			fsm.DeletePolicy{Group: "web", Policy: "up"}, fsm.RemoveNode{Node: "n1"}),
		goldenSessions(t, node),
		entryOf(t, 6,
			fsm.PutGroup{Group: fsm.Group{Name: "idle", Template: "web", MaxSize: 2}}, fsm.WakeGroup{Group: "idle"}),
		entryOf(t, 7, fsm.OnSessions(affinity.AssignSessions{
			Group: "sticky", Keys: make([]byte, 16), Wanted: []affinity.WantedPlace{{Instance: "01C", Incarnation: 1}},
		})),
		entryOf(t, 8, fsm.RemoveNode{Node: "n9", Process: 3}),
		entryOf(t, 9, fsm.RaiseLevel{To: fsm.LevelTruth}, fsm.RetryGroup{Group: "idle"}),
		entryOf(t, 10, fsm.RecordLeader{Node: "n2", Term: 3},
			fsm.PutGroup{Group: fsm.Group{Name: "idle", Template: "web", MaxSize: 2, Service: &fsm.Service{Listeners: []fsm.Listener{{Port: 8080}}}}},
			fsm.ReportPort{Node: "n2", Port: 8080, Problem: "address already in use"}, fsm.ReportPort{Node: "n2", Port: 8080}),
	}
	// The state is restored to itself, and the beginning of another restore
	// stays behind.
	m := fsm.NewMachine()
	apply(t, m, log)
	list := restoreCommands(m.State(), 2)
	first := list[0].(fsm.StageRestore)
	log = append(log, entryOf(t, 11, first, fsm.CancelRestore{ID: first.ID}), entryOf(t, 12, append(list, first)...),
		entryOf(t, 13,
			fsm.LaunchInstances{Group: "sticky", Term: 1, Launches: []fsm.Launch{{ID: "01E", Node: "n2"}}},
			fsm.ReportInstances{Node: "n2", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "01E", State: fsm.Starting, TokenSHA256: []byte("a hash")}}}),
		entryOf(t, 14, preloading, fsm.PutTemplate{Template: preloading.Template, RefusedEnv: []string{"LD_PRELOAD"}}),
		entryOf(t, 15, fsm.LaunchInstances{Group: "sticky", Term: 1, Template: "preloading", Version: 1, Launches: []fsm.Launch{{ID: "01F", Node: "n2"}}}),
		entryOf(t, 16, fsm.RaiseLevel{To: fsm.LevelFingerprint}), fingerprinted(t, 17),
		entryOf(t, 18, fsm.RaiseLevel{To: fsm.LevelShards},
			fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Owners: "sticky", Shards: 128}},
			fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "gone", Owners: "sticky", Strategy: fsm.ByRange, Splits: []string{"m"}}},
			fsm.DeleteKeyspace{Keyspace: "gone"},
			fsm.PlanShards{Term: 1, Keyspace: "orders", Plans: []fsm.ShardPlan{{Shard: 0, To: "01E"}, {Shard: 127, To: "01E"}}},
			fsm.ReleaseShards{Keyspace: "orders", Shards: []fsm.ReleasedShard{{Shard: 127, Epoch: uint64(start.UnixMilli())}}}),
		entryOf(t, 19, fsm.AttachStore{Node: "n2", Incarnation: 1, Store: "s1", Process: 1},
			fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "kept", Shards: 16}},
			fsm.PlanReplicas{Term: 1, Keyspace: "kept", Plans: []fsm.ReplicaPlan{{Shard: 3, Target: []string{"n2"}}}}),
		entryOf(t, 20, fsm.ChangeReplicas{Keyspace: "kept", Term: 1, Changes: []fsm.ReplicaChange{{Shard: 4, Lead: 1}}}),
		entryOf(t, 21, fsm.RaiseLevel{To: fsm.LevelKinds}, fsm.SplitShards{Keyspace: "kept", Shards: 128, Seen: 1 << 20}),
		goldenMembers(t, 22),
		entryOf(t, 23, fsm.RaiseLevel{To: fsm.LevelTokens}, token("ci", 1, "shop-*"), token("gone", 3), fsm.DeleteToken{Token: "gone"},
			fsm.PutSecret{Secret: "password", Key: "k1", Sealed: []byte{1}}, fsm.PutSecret{Secret: "gone", Key: "k1", Sealed: []byte{1}}, fsm.DeleteSecret{Secret: "gone"},
			fsm.PutTemplate{Template: fsm.Template{Name: "secretive", Driver: "process", Command: fsm.SampleCommand, Secrets: map[string]fsm.SecretUse{"PASSWORD": {Secret: "password"}}}}))
	m = fsm.NewMachine()
	apply(t, m, log)
	newest, _ := m.State().NewestKey()
	return append(log, entryOf(t, 24, fsm.UpdateKeyChain{Replaces: newest.Revision, Recovery: []byte{1}}), goldenRollouts(t, 25), goldenArtifacts(t, 26), goldenAutoscaling(t, 27), goldenStages(t, 28), goldenApply(t, 29), goldenRuns(t, 30), goldenConditions(t, 31),
		goldenNotifiers(t, 32), goldenStop(t, 33), goldenWatch(t, 34), goldenDeploy(t, 35), goldenMaintenance(t, 36))
}

// goldenAutoscaling is an entry with every command about rounds and suspensions.
func goldenAutoscaling(t *testing.T, index uint64) fsm.LogEntry {
	round := fsm.RecordRound{Term: 1, Revision: 1 << 20}
	round.Add("idle", fullEvaluation(), "more load")
	return entryOf(t, index, fsm.RaiseLevel{To: fsm.LevelAutoscaling},
		fsm.PutPolicy{Policy: fsm.Policy{Group: "idle", Name: "load", Type: fsm.PolicyTarget, Metric: "requests", Target: 100}},
		fsm.SetDesired{Group: "idle", To: 1}, round, fsm.SuspendScaling{Reason: "an upgrade"}, fsm.ResumeScaling{},
		fsm.ProtectInstance{Instance: "01C", Protect: true, For: fsm.Duration(time.Hour)})
}

// goldenApply is an entry that changes several resources at once.
func goldenApply(t *testing.T, index uint64) fsm.LogEntry {
	return entryOf(t, index, fsm.RaiseLevel{To: fsm.LevelCanaries}, fsm.ApplyDescriptions{
		Groups: []fsm.PutGroup{{Group: fsm.Group{Name: "described", Template: "secretive", MaxSize: 1}}},
		Delete: []fsm.Ref{{Kind: fsm.KindGroup, Name: "rolling"}},
	})
}

// goldenDeploy is an entry that writes a template and its group.
func goldenDeploy(t *testing.T, index uint64) fsm.LogEntry {
	return entryOf(t, index, fsm.Deploy{
		Template: &fsm.PutTemplate{Template: fsm.Template{Name: "deployed", Driver: "process", Command: fsm.SampleCommand}},
		Group:    fsm.PutGroup{Group: fsm.Group{Name: "deployed", Template: "deployed", MaxSize: 1}},
	})
}

// goldenRollouts is an entry with every command about rollouts.
func goldenRollouts(t *testing.T, index uint64) fsm.LogEntry {
	const g = "rolling"
	return entryOf(t, index, fsm.RaiseLevel{To: fsm.LevelDeployments},
		fsm.PutGroup{Group: fsm.Group{Name: g, Template: "secretive", MaxSize: 1, Update: fsm.Update{MaxSurge: new(2)}}},
		fsm.PutSecret{Secret: "password", Key: "k1", Sealed: []byte{2}}, fsm.PauseRollout{Group: g}, fsm.ResumeRollout{Group: g},
		fsm.AdvanceRollout{Group: g, Term: 1, Revision: fsm.AnyRevision, State: fsm.RolloutRunning, Step: 1},
		fsm.RestartGroup{Group: g}, fsm.RollBackGroup{Group: g})
}

// goldenStages is an entry with a canary.
func goldenStages(t *testing.T, index uint64) fsm.LogEntry {
	g := fsm.PutGroup{Group: fsm.Group{Name: "staged", Template: "staged", MaxSize: 1,
		Service: &fsm.Service{PathPrefix: "/staged"}, Update: fsm.Update{Canary: []int{5, 25}, BlueGreen: true}}}
	version := func(arg string) fsm.Command {
		return fsm.PutTemplate{Template: fsm.Template{Name: "staged", Driver: "process", Command: fsm.SampleCommand, Args: []string{arg}}}
	}
	progress := fsm.RolloutProgress{State: fsm.RolloutRunning, Share: 5, Waiting: "too few requests", Canary: fsm.Measurement{Requests: 3, Errors: 1}}
	return entryOf(t, index, fsm.RaiseLevel{To: fsm.LevelCanaries}, version("a"), g, version("b"), g,
		fsm.AdvanceRollout{Group: "staged", Term: 1, Revision: fsm.AnyRevision, RolloutProgress: progress}, fsm.PromoteRollout{Group: "staged"})
}

// goldenWatch is an entry with a watch that rolls back.
func goldenWatch(t *testing.T, index uint64) fsm.LogEntry {
	const name = "watched"
	g := fsm.PutGroup{Group: fsm.Group{Name: name, Template: name, MaxSize: 1}}
	version := func(arg string) fsm.Command {
		return fsm.PutTemplate{Template: fsm.Template{Name: name, Driver: "process", Command: fsm.SampleCommand, Args: []string{arg}}}
	}
	step := func(to fsm.WatchState) fsm.Command {
		return fsm.AdvanceWatch{Group: name, Term: 1, Revision: fsm.AnyRevision, State: to, Outcome: "it fails", New: fsm.Measurement{Requests: 9, Errors: 9}}
	}
	succeed := fsm.AdvanceRollout{Group: name, Term: 1, Revision: fsm.AnyRevision, State: fsm.RolloutSucceeded}
	return entryOf(t, index, version("a"), g, version("b"), g, succeed, step(fsm.WatchComparing), step(fsm.WatchRolledBack))
}

// goldenRuns is an entry with every command about runs.
func goldenRuns(t *testing.T, index uint64) fsm.LogEntry {
	const g = "migrating"
	spec := fsm.RunSpec{Command: []string{"/web", "migrate"}}
	return entryOf(t, index, fsm.RaiseLevel{To: fsm.LevelCanaries}, fsm.RegisterNode{Node: fsm.Node{Name: "runner", Incarnation: 1}},
		fsm.PutTemplate{Template: fsm.Template{Name: g, Driver: "process", Command: "/web", RunFirst: &spec}},
		fsm.PutGroup{Group: fsm.Group{Name: g, Template: g}}, fsm.StartRun{Group: g, RunSpec: spec},
		fsm.PlaceRun{Group: g, Run: 1, Term: 1, ID: "01RUN", Node: "runner"},
		fsm.StopRun{Group: g, Run: 1}, fsm.AnswerRun{Group: g, Run: 1, Answer: fsm.AcceptRun})
}

// goldenConsole is an entry that opens a console in a running instance.
func goldenConsole(t *testing.T, index uint64) fsm.LogEntry {
	const name, id = "shell", "01SHELL"
	reports := []fsm.InstanceReport{{ID: id, State: fsm.Starting}, {ID: id, State: fsm.Running, Incarnation: 1}}
	return entryOf(t, index, fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: 1, Drivers: []string{"process"}}},
		fsm.PutTemplate{Template: fsm.Template{Name: name, Driver: "process", Command: "/web"}},
		fsm.PutGroup{Group: fsm.Group{Name: name, Template: name, MaxSize: 1, Desired: 1}},
		fsm.LaunchInstances{Group: name, Term: 1, Launches: []fsm.Launch{{ID: id, Node: name}}},
		fsm.ReportInstances{Node: name, NodeIncarnation: 1, Reports: reports},
		fsm.OpenConsole{Instance: id, Program: "sh"})
}

// goldenArtifacts is an entry with every command about artifacts.
func goldenArtifacts(t *testing.T, index uint64) fsm.LogEntry {
	const digest = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	gone := digest[:len(digest)-1] + "0"
	return entryOf(t, index, fsm.RaiseLevel{To: fsm.LevelDeployments},
		fsm.PutArtifact{Sent: true, Artifact: fsm.Artifact{Digest: digest, Name: "web", Size: 9, Tree: digest, Programs: map[string]string{"web": "linux/arm"}}},
		fsm.PutTemplate{Template: fsm.Template{Name: "uploaded", Driver: "process", Artifact: digest, Command: "web"}},
		fsm.ReportArtifacts{Node: "n2", Has: []string{digest}}, fsm.SweepArtifacts{},
		fsm.PutArtifact{Sent: true, Artifact: fsm.Artifact{Digest: gone}}, fsm.DeleteArtifact{Digest: gone})
}

// goldenMembers is an entry with every command about who is let in.
func goldenMembers(t *testing.T, index uint64) fsm.LogEntry {
	const cluster, next, invitation = 1, 2, 3
	list := []fsm.Command{
		fsm.CloseCluster{Key: public(cluster), Vault: []byte{1}, DataKey: "k0"},
		fsm.AdmitMember{NewMember: comes("n1", 11, cluster)},
		invites("once", invitation, 1, time.Hour, cluster),
		fsm.UseInvitation{Invitation: public(invitation), NewMember: comes("n2", 12, invitation), From: "10.0.0.2"},
		fsm.DeleteInvitation{ID: "once"},
	}
	m := fsm.NewMachine()
	apply(t, m, []fsm.LogEntry{entryOf(t, 1, list...)})
	return entryOf(t, index, append(list, renews(m.State(), "n1", next))...)
}

// fingerprinted is an entry with a write that is known by what its client has sent.
func fingerprinted(t *testing.T, index uint64) fsm.LogEntry {
	env, err := fsm.Seal(fsm.SetDesired{Group: "web", To: 3}, "operator", "scaled")
	must(t, err)
	env.Fingerprint = 1 << 63
	e := fsm.Entry{Time: start, Commands: []fsm.Envelope{env}}
	return fsm.LogEntry{Index: index, Term: 1, Data: e.Encode()}
}

// goldenSessions is an entry with every command about sessions.
func goldenSessions(t *testing.T, node fsm.Node) fsm.LogEntry {
	node.Name = "n2"
	group := func(name, strategy string) fsm.PutGroup {
		return fsm.PutGroup{Group: fsm.Group{Name: name, Template: "web", MaxSize: 5, Service: &fsm.Service{
			Hosts: []string{name}, Stickiness: fsm.Stickiness{Strategy: strategy, TTL: fsm.Duration(time.Hour)},
		}}}
	}
	report := func(id string, state fsm.InstanceState) fsm.ReportInstances {
		return fsm.ReportInstances{Node: "n2", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{
			ID: id, State: state, Health: fsm.Healthy, Address: "127.0.0.1:20000", Incarnation: 1,
		}}}
	}
	var keys []key
	for k := range 100 { // enough for a tree of several pages
		keys = append(keys, affinity.KeyOf(fmt.Sprint(k)))
	}
	secret := []byte("0123456789abcdef")
	return entryOf(t, 5, fsm.RegisterNode{Node: node}, group("sticky", fsm.StickyTable), group("shared", fsm.StickyShared),
		fsm.LaunchInstances{Group: "sticky", Term: 1, Launches: []fsm.Launch{{ID: "01C", Node: "n2"}, {ID: "01D", Node: "n2"}}},
		report("01C", fsm.Starting), report("01C", fsm.Running), report("01D", fsm.Starting), report("01D", fsm.Running),
		fsm.OnSessions(affinity.AssignSessions{Group: "sticky", Keys: keysOf(keys...)}),
		report("01D", fsm.Failed),
		fsm.OnSessions(affinity.RehomeSessions{Group: "sticky", Limit: 50}),
		fsm.OnSessions(affinity.TouchSessions{Group: "sticky", Keys: keysOf(keys[:2]...)}),
		fsm.OnSessions(affinity.DeleteSessions{Group: "sticky", Keys: keysOf(keys[2:5]...)}),
		fsm.OnSessions(affinity.ExpireSessions{Group: "sticky", From: keys[0][:], Limit: 9}),
		fsm.OnSessions(affinity.PutSessionData{Group: "shared", Session: "alice", Data: []byte("cart"), ContentType: "text/plain", TTL: fsm.Duration(time.Minute)}),
		fsm.OnSessions(affinity.PutSessionData{Group: "shared", Session: "bob", Data: []byte("empty")}),
		fsm.OnSessions(affinity.DeleteSessionData{Group: "shared", Session: "bob"}), fsm.OnSessions(affinity.ExpireSessionData{Group: "shared", Limit: 1}),
		fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: secret}), fsm.OnSessions(affinity.RotateSessionKeys{ID: 2, Secret: secret}),
	)
}

// TestGoldenFiles opens the log and the snapshot of each released format and
// compares what this version writes with the current one, byte for byte.
func TestGoldenFiles(t *testing.T) {
	logFile, snapFile := filepath.Join("testdata", "v1.log"), filepath.Join("testdata", "v1.snap")
	m := fsm.NewMachine()
	log := withGoldenCrons(t, withGoldenVolumes(t, withGoldenCertificates(t, goldenLog(t))))
	log = append(log, goldenConsole(t, uint64(len(log)+1)))
	log = withGoldenBackupSchedules(t, log)
	log = append(log, goldenBackup(t, uint64(len(log)+1)))
	log = withGoldenNodePools(t, log)
	log = withGoldenReshards(t, log)
	log = append(log, goldenLaunch(t, uint64(len(log)+1)))
	log = append(log, goldenPins(t, uint64(len(log)+1)))
	log = withGoldenLoads(t, log)
	log = append(log, entryOf(t, uint64(len(log)+1), fsm.ConfirmBackup{Volumes: []string{"0123456789abcdef"}, StartedAt: start}))
	log = append(log, goldenRetention(t, uint64(len(log)+1)))
	log = append(log, entryOf(t, uint64(len(log)+1), fsm.OnSessions(affinity.RenewSessions{Group: "shared", Sessions: []string{"alice"}})))
	log = append(log, goldenStandalone(t, uint64(len(log)+1)))
	log = append(log, goldenOutage(t, uint64(len(log)+1)))
	log = append(log, goldenRenewal(t, uint64(len(log)+1)))
	log = append(log, entryOf(t, uint64(len(log)+1), fsm.RaiseLevel{To: fsm.LevelProducts},
		fsm.RecordClockOffset{Offset: fsm.ClockOffset{MeasuredAt: start, Until: start.AddDate(0, 0, 1)}}))
	log = withGoldenErasures(t, log)
	log = withGoldenVolumeUse(t, log)
	log = append(log, entryOf(t, uint64(len(log)+1), fsm.NameCluster{To: "golden", Replace: true}))
	log = append(log, goldenAvoidance(t, uint64(len(log)+1)))
	var raw []byte
	for _, e := range log {
		raw = append(append(raw, byte(len(e.Data)>>8), byte(len(e.Data))), e.Data...)
	}
	for _, o := range apply(t, m, log) {
		for k, err := range o.Errs {
			if err != nil {
				t.Errorf("entry %d command %d: %v", o.Index, k, err)
			}
		}
	}
	var inLog []string
	for _, e := range log {
		entry, err := fsm.DecodeEntry(e.Data)
		must(t, err)
		for _, c := range entry.Commands {
			inLog = append(inLog, c.Name)
		}
	}
	for _, name := range fsm.CommandNames() {
		if !slices.Contains(inLog, name) {
			t.Errorf("no command %s in the golden log", name)
		}
	}
	snap := dumpAll(t, m.State())
	if *update {
		must(t, os.WriteFile(logFile, raw, 0o644))
		must(t, os.WriteFile(snapFile, []byte(snap), 0o644))
	}
	if want := readFile(t, logFile); !bytes.Equal(want, raw) {
		t.Errorf("%s: this version writes another log; an older node could not read it", logFile)
	}
	old := fsm.NewMachine()
	for index, rest := uint64(1), readFile(t, logFile); len(rest) > 0; index++ {
		n := int(rest[0])<<8 | int(rest[1])
		apply(t, old, []fsm.LogEntry{{Index: index, Term: 1, Data: rest[2 : 2+n]}})
		rest = rest[2+n:]
	}
	restored, err := fsm.ReadSnapshot(bytes.NewReader(readFile(t, snapFile)))
	must(t, err)
	if old.State().Digest() != restored.Digest() || restored.Digest() != m.State().Digest() {
		t.Error("the golden log and the golden snapshot give different states")
	}
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	return b
}

// TestDamagedEntry: no flipped bit and no missing byte of an entry is applied.
func TestDamagedEntry(t *testing.T) {
	data := entryOf(t, 1, fsm.InitCluster{ID: "01C"}).Data
	r := rand.New(rand.NewPCG(1, 2))
	for k := range 500 {
		bad := flipped(r, data)
		if k%2 == 0 {
			bad = data[:r.IntN(len(data))]
		}
		m := fsm.NewMachine()
		out, err := m.Apply([]fsm.LogEntry{{Index: 1, Term: 1, Data: bad}})
		if err == nil || len(out) != 0 || m.State().Index() != 0 {
			t.Fatalf("a damaged entry was applied: %v", out)
		}
	}
}

// TestNewerFormat: an entry that needs a newer reader stops the machine, and
// the entries before it stay applied.
func TestNewerFormat(t *testing.T) {
	m := fsm.NewMachine()
	newer := entryOf(t, 2, fsm.InitCluster{ID: "02"})
	newer.Data[2] = 9
	sum := crc32.Update(crc32.Checksum(newer.Data[:4], castagnoli), castagnoli, newer.Data[8:])
	binary.LittleEndian.PutUint32(newer.Data[4:], sum)
	out, err := m.Apply([]fsm.LogEntry{entryOf(t, 1, fsm.InitCluster{ID: "01"}), newer})
	var tooNew *fsm.TooNewError
	if !errors.As(err, &tooNew) || len(out) != 1 || m.State().Index() != 1 || m.State().ClusterID() != "01" {
		t.Fatalf("got %v, %v, index %d", out, err, m.State().Index())
	}
}

// TestDamagedSnapshot: truncated at any length, or with any bit flipped, it is
// refused, or gives the same state.
func TestDamagedSnapshot(t *testing.T) {
	good := []byte(dumpAll(t, filled(t, 5).State()))
	r := rand.New(rand.NewPCG(3, 4))
	for n := range good {
		if _, err := fsm.ReadSnapshot(bytes.NewReader(good[:n])); fsm.KindOf(err) != fsm.Invalid {
			t.Fatalf("truncated at %d of %d: %v", n, len(good), err)
		}
	}
	for range 1000 {
		bad := flipped(r, good)
		if s, err := fsm.ReadSnapshot(bytes.NewReader(bad)); err == nil && dumpAll(t, s) != string(good) {
			t.Fatal("a flipped bit was not noticed")
		}
	}
}

// TestUnknownSection: a section of a newer version survives a round trip.
func TestUnknownSection(t *testing.T) {
	good := []byte(dumpAll(t, filled(t, 1).State()))
	end := len(good) - 1 // the empty name
	row := []byte{4, 'n', 'e', 'w', 's', 3, 'h', 'i', 0}
	file := append(append(bytes.Clone(good[:end]), withSum(row)...), 0)
	s, err := fsm.ReadSnapshot(bytes.NewReader(file))
	must(t, err)
	if dumpAll(t, s) != string(file) {
		t.Fatal("the unknown section was not written back")
	}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// withSum appends the checksum that ends a snapshot section.
func withSum(section []byte) []byte {
	return binary.LittleEndian.AppendUint32(section, crc32.Checksum(section, castagnoli))
}
