package fsm

import "time"

// AuditRecord is one line of the audit trail: a command that somebody has asked for. It says
// who and what, and has no values. Every node makes the same lines from the log, so a
// field that is added needs a feature level. What only one node knows, such as a sign-in
// or a request that it refused, has no index.
type AuditRecord struct {
	// Index is that of the log entry, and Number the command's place in it, from 0.
	Index  uint64 `json:"index,omitempty"`
	Number int    `json:"number,omitempty"`
	// Time is the cluster's time of the entry.
	Time time.Time `json:"time"`
	// Actor is the token, or the part of the cluster, that asked.
	Actor string `json:"actor,omitempty"`
	// Client is where the request came from; absent for the cluster's own commands.
	Client
	// Via is the node that took the request and gave it to the leader.
	Via string `json:"via,omitempty"`
	// Command is the change that was asked for, as the log names it.
	Command string `json:"command,omitempty"`
	// Rows are what the command has changed: at most 16, but every resource of an apply.
	Rows []AuditRow `json:"rows,omitempty"`
	// Uses are the secrets of a template that was written.
	Uses []string `json:"uses,omitempty"`
	// Refused says why nothing was changed, such as "forbidden" or "conflict".
	Refused Kind `json:"refused,omitempty"`
	// More counts refusals in the same second that were not written down one by one.
	More int `json:"more,omitempty"`
}

// AuditRow is one row that a command has changed.
type AuditRow struct {
	// Table is what the row is one of, such as "groups".
	Table string `json:"table"`
	// Key is its name.
	Key string `json:"key"`
	// Before and After are the row's revisions; 0 means that there was no row.
	Before uint64 `json:"before,omitempty"`
	After  uint64 `json:"after,omitempty"`
}

const maxAuditRows = 16

// auditRule says which commands of a type are in the audit trail; 0 is for none.
type auditRule int

const (
	// ofClients are those that were asked for over the API. The control loops use
	// the same command.
	ofClients auditRule = iota + 1
	always
)

func (c Envelope) audited() bool {
	switch commandsByName[c.Name].audit {
	case always:
		return true
	case ofClients:
		return c.Client != Client{}
	}
	return false
}

// audit returns the line of the audit trail for a command that was applied.
func (tx *Tx) audit(via string, number int, c Envelope, changes []Change, value any, err error) AuditRecord {
	a := AuditRecord{
		Index: tx.Meta.Index, Number: number, Time: tx.Meta.Time, Actor: tx.Meta.Actor, Client: c.Client,
		Via: via, Command: c.Name, Refused: KindOf(err),
	}
	for _, change := range changes {
		a.add(change, value)
	}
	return a
}

// auditedTables are those whose rows people change. The others follow from them.
var auditedTables = map[string]bool{
	TableGroups: true, TableRollouts: true, TableTemplates: true, TablePolicies: true, TableInstances: true, TableKeyspaces: true, TableNodes: true, tableSessions: true,
	TableMembers: true, TableKeyChain: true, TableInvitations: true, TableTokens: true, TableSecrets: true, TableArtifacts: true, TableSuspensions: true, TableRuns: true,
}

// add notes a change of a row. Of several changes of a row it notes the first state and
// the last. A template that the command has returned need not be decoded.
func (a *AuditRecord) add(c Change, value any) {
	if !auditedTables[c.Table] {
		return
	}
	after := value
	if t, is := value.(*Template); !is || c.Table != TableTemplates || t.Name != c.Key {
		after = c.New()
	}
	changed := AuditRow{Table: c.Table, Key: c.Key, Before: c.OldRevision(), After: RevisionOf(after)}
	for i := range a.Rows {
		if a.Rows[i].Table == c.Table && a.Rows[i].Key == c.Key {
			a.Rows[i].After = changed.After
			return
		}
	}
	if len(a.Rows) < maxAuditRows || a.Command == (ApplyDescriptions{}).Name() && c.Table != TableInstances && c.Table != TableRollouts {
		a.Rows = append(a.Rows, changed)
	}
	if t, is := after.(*Template); is {
		for _, as := range sortedKeys(t.Secrets) {
			a.Uses = append(a.Uses, t.Secrets[as].Secret)
		}
	}
}
