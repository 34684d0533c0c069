package fsm_test

import (
	"bytes"
	"encoding/json"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/pacelinehq/paceline/fsm"
)

// TestAudit applies what people and control loops ask for, and looks at what the audit trail
// says of it.
func TestAudit(t *testing.T) {
	m, index := fsm.NewMachine(), uint64(0)
	ask := func(actor string, from fsm.Client, cmd fsm.Command) []fsm.AuditRecord {
		t.Helper()
		env, err := fsm.Seal(cmd, actor, "")
		must(t, err)
		env.Client = from
		index++
		e := fsm.Entry{Time: start, Batch: fsm.BatchID{Node: "n2", Boot: 1, Seq: index}, Commands: []fsm.Envelope{env}}
		return apply(t, m, []fsm.LogEntry{{Index: index, Term: 1, Data: e.Encode()}})[0].Audit
	}
	laptop := fsm.Client{Address: "10.0.0.9", Route: "put-secret", Request: "01J", Name: "db"}
	ask("cluster", fsm.Client{}, fsm.CloseCluster{Key: public(100), DataKey: "k1"})
	ask("admin", laptop, token("ci", 1, "web"))
	ci, _ := m.State().Tokens.Get("ci")

	canary := []byte("canary")
	got := ask("admin", laptop, fsm.PutSecret{Secret: "db", Key: "k1", Sealed: canary})
	secret, _ := m.State().Secrets.Get("db")
	want := fsm.AuditRecord{
		Index: index, Time: start, Actor: "admin", Client: laptop, Via: "n2", Command: "PutSecret",
		Rows: []fsm.AuditRow{{Table: "secrets", Key: "db", After: secret.Revision}},
	}
	line, expected := marshal(t, got), marshal(t, []fsm.AuditRecord{want})
	if !bytes.Equal(line, expected) {
		t.Errorf("a new secret gives\n%s\nand not\n%s", line, expected)
	}
	ask("admin", laptop, fsm.PutTemplate{Template: fsm.Template{Name: "other", Driver: "process", Command: fsm.SampleCommand}})
	if got := ask(ci.Actor(), laptop, fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "other", MaxSize: 1}}); len(got) != 1 || got[0].Refused != fsm.Forbidden || got[0].Actor != "token ci" || len(got[0].Rows) > 0 {
		t.Errorf("a refusal gives %+v", got)
	}
	ask("admin", laptop, fsm.DeleteToken{Token: "ci"})
	if got := ask(ci.Actor(), laptop, fsm.RetryGroup{Group: "web"}); len(got) != 1 || got[0].Refused != fsm.Unauthorized || got[0].Actor != "token ci" {
		t.Errorf("a revoked token gives %+v", got)
	}
	if got := ask("reconciler", fsm.Client{}, fsm.StopInstances{Instances: []string{"a"}}); len(got) > 0 {
		t.Errorf("a control loop gives %+v", got)
	}
	got = ask("admin", laptop, fsm.PutTemplate{Template: fsm.Template{Name: "shop", Driver: "process", Command: fsm.SampleCommand, Secrets: map[string]fsm.SecretUse{"DB": {Secret: "db"}}, Environment: map[string]string{"A": string(canary)}}})
	if len(got) != 1 || !slices.Equal(got[0].Uses, []string{"db"}) || bytes.Contains(marshal(t, got), canary) {
		t.Errorf("a template with a secret gives %+v", got)
	}
	first := got[0].Rows[0].After
	got = ask("admin", laptop, fsm.PutTemplate{Template: fsm.Template{Name: "shop", Driver: "process", Command: fsm.SampleCommand}})
	if row := got[0].Rows[0]; row.Before != first || row.After <= first {
		t.Errorf("the next version of revision %d gives %+v", first, row)
	}
}

func marshal(t rapid.TB, v any) []byte {
	t.Helper()
	b, err := json.Marshal(v)
	must(t, err)
	return b
}
