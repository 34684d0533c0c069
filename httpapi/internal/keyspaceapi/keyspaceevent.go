package keyspaceapi

import (
	"cmp"
	"fmt"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func keyspaceEvent(c fsm.Change, k *fsm.Keyspace) (client.Event, bool) {
	e := client.Event{Type: "keyspace.updated", Group: k.Owners, Message: fmt.Sprintf("keyspace %s was updated", k.Name)}
	switch {
	case c.Removed():
		e.Type, e.Message = "keyspace.deleted", fmt.Sprintf("keyspace %s was deleted", k.Name)
	case c.Created():
		e.Type, e.Message = "keyspace.created", fmt.Sprintf("keyspace %s was created with %s", k.Name, format.Count(k.Shards, "shard"))
		e.Message = withLayoutWarnings(e.Message, k)
	default:
		e.Message = cmp.Or(reshardNews(c.Old().(*fsm.Keyspace), k), e.Message)
	}
	return e, !k.IsReshardTarget()
}

// reshardNews describes a change of a keyspace that begins or ends a reshard; "" for any other.
func reshardNews(old, k *fsm.Keyspace) string {
	switch {
	case k.IsResharding() && !old.IsResharding():
		next := k.WithLayout(*k.Reshard.To)
		return withLayoutWarnings(fmt.Sprintf("keyspace %s is being resharded to %s by %s", k.Name, format.Count(next.Shards, "shard"), next.Strategy), next)
	case k.ID == old.ID && k.Division() > old.Division():
		return fmt.Sprintf("keyspace %s was split into %d shards", k.Name, k.Shards)
	case k.IsResharding() || !old.IsResharding() || k.Reshard == nil:
		return ""
	case k.Reshard.State == fsm.ReshardAborted:
		return fmt.Sprintf("the reshard of keyspace %s was %s", k.Name, abortText(k.Reshard.Reason))
	}
	return fmt.Sprintf("keyspace %s was resharded to %s by %s", k.Name, format.Count(k.Shards, "shard"), k.Strategy)
}

func withLayoutWarnings(message string, k *fsm.Keyspace) string {
	for _, warning := range k.Warnings() {
		message += "; warning: " + warning
	}
	return message
}
