package affinity

import "github.com/pacelinehq/paceline/fsm/internal/table"

// MaxRenewals is the most sessions that one [RenewSessions] names.
const MaxRenewals = 128

// RenewSessions records that sessions with data were used. Data that renews gets the whole time to live of the
// service again, and keeps its revision, so that If-Match still holds. Data that has expired stays expired.
// For a sticky group the command does the work of [TouchSessions] too, so that a use costs one write.
type RenewSessions struct {
	Group    string   `json:"group"`
	Sessions []string `json:"sessions"`
}

// Name implements [Command].
func (RenewSessions) Name() string { return "RenewSessions" }

// Apply implements [Command].
func (c RenewSessions) Apply(tx *Tx) (any, error) {
	ttl, err := tx.dataTTL(c.Group)
	if err != nil {
		return nil, err
	}
	if len(c.Sessions) == 0 || len(c.Sessions) > MaxRenewals {
		return nil, invalid("got %d sessions to renew, not 1 to %d", len(c.Sessions), MaxRenewals)
	}

	touch := TouchSessions{Group: c.Group}
	for _, id := range c.Sessions {
		key := KeyOf(id)
		touch.Keys = append(touch.Keys, key[:]...)

		old, has := tx.Data.Get(c.Group + "/" + id)
		if !has || !old.Renews || old.Expired(tx.Now) {
			continue
		}
		renewed := *old
		renewed.ExpiresAt = tx.Now.Add(ttl)
		table.Of(&tx.DataEnds).Delete(tx.Journal, old.end().key())
		table.Of(&tx.DataEnds).Put(tx.Journal, renewed.end())
		table.Of(&tx.Data).Amend(tx.Journal, &renewed)
	}

	if tx.isSticky(c.Group) {
		_, err = touch.Apply(tx)
	}
	return nil, err
}
