package lostlog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// Report describes a loss by kinds and names, without any value.
type Report struct {
	// ID is the name of the directory.
	ID string `json:"-"`
	// At is when the loss was found.
	At time.Time `json:"at"`
	// From, To, IsCommitted and IsPartial are those of [cluster.Loss].
	From        uint64 `json:"from"`
	To          uint64 `json:"to"`
	IsCommitted bool   `json:"committed"`
	IsPartial   bool   `json:"partial"`
	// IsAcknowledged says that the loss is no longer reported. A routine loss never is.
	IsAcknowledged bool `json:"acknowledged"`
	// Revocations are the lost changes that withdrew access, such as "token ci". Changes are the others.
	Revocations []string `json:"revocations,omitempty"`
	Changes     []string `json:"changes,omitempty"`
}

// revoking has the commands that withdraw access, each with the noun for what it concerns.
var revoking = map[string]string{
	fsm.DeleteToken{}.Name():         "token",
	fsm.DeleteInvitation{}.Name():    "invitation",
	fsm.RemoveNode{}.Name():          "node",
	fsm.RenewClusterKey{}.Name():     "cluster key",
	affinity.DeleteSessions{}.Name(): "sessions",
}

// nouns has the word for a row of each table whose keys a report may name.
var nouns = func() map[string]string {
	nouns := map[string]string{fsm.TableTokens: "token", fsm.TableInvitations: "invitation", fsm.TableNodes: "node", fsm.TableMembers: "node"}
	for _, k := range fsm.ResourceKinds() {
		nouns[k.Table] = k.Name
	}
	return nouns
}()

// describe returns the report of a loss. The same entries always get the same ID.
func describe(loss cluster.Loss, now time.Time) Report {
	r := Report{
		ID: fmt.Sprintf("%d-%016x", loss.To, loss.State.Digest()), At: now.UTC(), From: loss.From, To: loss.To,
		IsCommitted: loss.IsCommitted, IsPartial: loss.IsPartial, IsAcknowledged: loss.IsRoutine,
	}

	for _, name := range loss.RevivedTokens() {
		r.Revocations = append(r.Revocations, "token "+name)
	}
	for _, record := range loss.Records {
		if noun, revokes := revoking[record.Command]; revokes {
			r.Revocations = append(r.Revocations, revoked(record, noun)...)
		} else {
			r.Changes = append(r.Changes, changed(record)...)
		}
	}

	r.Revocations, r.Changes = distinct(r.Revocations), distinct(r.Changes)
	return r
}

// revoked names what a revoking command has withdrawn. A reset of all access also deletes tokens.
func revoked(record fsm.AuditRecord, noun string) (names []string) {
	isNamed := false
	for _, row := range record.Rows {
		if kind := nouns[row.Table]; kind == noun || kind == "token" {
			names = append(names, kind+" "+row.Key)
			isNamed = isNamed || kind == noun
		}
	}
	if isNamed {
		return names
	}
	return append(names, strings.TrimSpace(noun+" "+record.Client.Name))
}

// changed names the resources that a command has written, or else the command and what its request was about.
func changed(record fsm.AuditRecord) (names []string) {
	for _, row := range record.Rows {
		noun, isKnown := nouns[row.Table]
		switch {
		case !isKnown:
		case row.Before != 0 && row.After == 0:
			names = append(names, "deletion of "+noun+" "+row.Key)
		default:
			names = append(names, noun+" "+row.Key)
		}
	}
	if len(names) > 0 {
		return names
	}
	return []string{strings.TrimSpace(cmp.Or(record.Client.Route, record.Command) + " " + record.Client.Name)}
}

func distinct(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}
