package setaside

import (
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/sharding/aside"
)

// Losses sums up the copies that are a problem, by keyspace. It reads only memory.
func (d *Dir) Losses() (losses map[string]aside.LostKeys) {
	type shard struct {
		keyspace string
		number   int
	}
	counted := map[shard]int{} // a shard that was saved twice has the same keys twice

	for _, c := range d.List() {
		if !c.IsProblem() {
			continue
		}
		if losses == nil {
			losses = map[string]aside.LostKeys{}
		}

		sum, isKnown := losses[c.Keyspace]
		if !isKnown || c.SavedAt.Before(sum.Since) {
			sum.Since = c.SavedAt
		}
		sum.IsProven = sum.IsProven || c.Verdict() == client.SetAsideLost

		s := shard{c.Keyspace, c.Shard}
		more := max(0, c.Report.Differing-counted[s])
		counted[s] += more
		sum.Differing += more
		losses[c.Keyspace] = sum
	}
	return losses
}
