package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster/lostlog"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/setaside"
)

// The checks of a [Revert].
const (
	CheckNothingUndone = "nothing is undone"
	CheckLogSaved      = "lost changes are saved and reported"
	CheckKeysSaved     = "lost keys are saved and reported"
	checkNoFalseAlarm  = "no loss is reported without one"
)

// reportWithin is how long a node may need to get a finding into everybody's status.
const reportWithin = 10 * time.Second

// check compares the cluster with what clients were told.
func (r *revertRun) check(ctx context.Context) {
	_ = pause(ctx, reportWithin)
	result := r.w.diagnoseAll(ctx, []*machine{r.victim})[r.victim]
	findings := slices.Concat(result.Problems, result.Warnings)

	r.checkTemplates(findings)
	r.checkKeys(ctx, findings)
	for _, f := range findings {
		if r.isFalseAlarm(f.Code) {
			r.w.violate(checkNoFalseAlarm, "%s: %s", f.Code, f.Message)
		}
	}
	r.checkWrite(ctx)
}

// checkWrite fails the run unless the cluster still accepts a change.
func (r *revertRun) checkWrite(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	last := fsm.Template{Name: "last", Driver: driverName, Command: fsm.SampleCommand}
	if err := r.w.proposeUntilApplied(ctx, "last-write", fsm.PutTemplate{Template: last}); err != nil {
		r.w.violate("liveness", "the cluster accepts no write after the power cut: %v", err)
	}
}

// mayLose reports whether the cluster may undo changes, if it saves them.
func (r *revertRun) mayLose() bool { return r.IsLate && !r.KeepsDisks }

func (r *revertRun) isFalseAlarm(code string) bool {
	switch code {
	case "changes_lost", "keys_lost", string(fsm.ConditionReplicaDiffers):
		return !r.mayLose()
	case "changes_in_doubt": // a late voter cannot know whether its last entries were committed
		return r.KeepsDisks && !r.IsLate
	case string(fsm.ConditionReplicaSetAside), string(fsm.ConditionReplicaRepaired):
		return r.KeepsDisks
	}
	return false
}

func hasFinding(findings []client.StatusProblem, m *machine, codes ...string) bool {
	return slices.ContainsFunc(findings, func(f client.StatusProblem) bool { return f.Name == m.name && slices.Contains(codes, f.Code) })
}

func (r *revertRun) checkTemplates(findings []client.StatusProblem) {
	s := r.w.newestState()
	for name, index := range r.ledger.templates {
		if _, exists := s.Templates.Get(name); exists {
			continue
		}

		r.w.stats.Reverts.Changes++
		isSaved := func(m *machine) bool {
			return m.hasSavedEntry(index) && hasFinding(findings, m, "changes_lost", "changes_in_doubt")
		}
		if !r.mayLose() {
			r.w.violate(CheckNothingUndone, "template %s of index %d is gone", name, index)
		} else if !slices.ContainsFunc(r.w.machines, isSaved) {
			r.w.violate(CheckLogSaved, "template %s of index %d is gone; status has %q", name, index, describeFindings(findings))
		}
	}
}

// hasSavedEntry reports whether the node has saved an entry of a Raft log that it has given up.
func (m *machine) hasSavedEntry(index uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.proc != nil && slices.ContainsFunc(m.proc.LostLogs(), func(r lostlog.Report) bool { return r.From <= index && index <= r.To })
}

func (r *revertRun) checkKeys(ctx context.Context, findings []client.StatusProblem) {
	var saved []savedKeys
	for _, m := range r.w.machines {
		if hasFinding(findings, m, string(fsm.ConditionReplicaSetAside)) {
			saved = append(saved, m.readSavedKeys())
		}
	}

	for k, allowed := range r.ledger.allowed {
		value, err := r.read(ctx, k)
		if err != nil {
			r.w.violate("keys are served", "%v after the power cut: %v", k, err)
			return
		}
		if slices.Contains(allowed, value) {
			continue
		}

		r.w.stats.Reverts.Keys++
		if !r.mayLose() {
			r.w.violate(CheckNothingUndone, "key %v is %q, and should be one of %q", k, value, allowed)
		} else if !slices.ContainsFunc(saved, func(s savedKeys) bool { return s.has(k, allowed) }) {
			r.w.violate(CheckKeysSaved, "key %v is %q, and no file that status names has one of %q", k, value, allowed)
		} else if !r.isLossNamed(findings, k.keyspace) {
			r.w.violate(CheckKeysSaved, "key %v is %q, and no problem names its keyspace; status has %q", k, value, describeFindings(findings))
		}
	}
}

// isLossNamed reports whether a problem names a keyspace, or a copy of it has keys that differ without proof. Nobody has logged that
// the last writes before a power cut were committed.
func (r *revertRun) isLossNamed(findings []client.StatusProblem, keyspace string) bool {
	isNamed := func(f client.StatusProblem) bool { return f.Code == "keys_lost" && f.Name == keyspace }
	isUnconfirmed := func(c setaside.Copy) bool { return c.Keyspace == keyspace && c.Verdict() == client.SetAsideUnconfirmed }
	hasUnconfirmed := func(m *machine) bool {
		return slices.ContainsFunc(setaside.Open(m.setAsideDir()).List(), isUnconfirmed)
	}
	return slices.ContainsFunc(findings, isNamed) || slices.ContainsFunc(r.w.machines, hasUnconfirmed)
}

// read returns a key's value, and "" if it or its keyspace does not exist.
func (r *revertRun) read(ctx context.Context, k ledgerKey) (string, error) {
	if !r.w.newestState().Keyspaces.Has(k.keyspace) {
		return "", nil
	}

	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	keys, _ := r.victim.keys()
	v, err := keys.Get(ctx, k.keyspace, k.key)
	return string(v.Value), err
}

// savedKeys has the values of each key in the files of one node, and which keyspaces have files.
type savedKeys struct {
	values    map[ledgerKey][]string
	keyspaces []string
}

// has reports whether the files show one of some values. They show a deletion by lacking the key.
func (s savedKeys) has(k ledgerKey, values []string) bool {
	if len(s.values[k]) == 0 {
		return slices.Contains(s.keyspaces, k.keyspace) && slices.Contains(values, "")
	}
	return slices.ContainsFunc(s.values[k], func(v string) bool { return slices.Contains(values, v) })
}

func (m *machine) readSavedKeys() savedKeys {
	saved := savedKeys{values: map[ledgerKey][]string{}}
	for _, name := range []string{keyspace, laterKeyspace} {
		paths, _ := filepath.Glob(filepath.Join(m.setAsideDir(), name+".*.jsonl")) // the pattern is valid
		for _, path := range paths {
			saved.keyspaces = append(saved.keyspaces, name)
			if err := saved.read(name, path); err != nil {
				m.w.violate(CheckKeysSaved, "%s cannot be read: %v", path, err)
			}
		}
	}
	return saved
}

func (s savedKeys) read(keyspace, path string) error {
	raw, err := os.ReadFile(path)
	if err != nil {
		return err
	}

	for line := range bytes.Lines(raw) {
		var item client.ExportedKey
		if err := json.Unmarshal(line, &item); err != nil {
			return err
		}
		k := ledgerKey{keyspace, item.Key}
		s.values[k] = append(s.values[k], item.Value)
	}
	return nil
}
