package entries

import (
	"slices"

	"github.com/pacelinehq/paceline/sharding/replica"
)

// A delivery may still have a message that an operator has discarded. Its release gives it a receipt, and so stops it.
// This file lets a repairer make a key's releases itself, without waiting for the pairs' deliveries.

// maxUnreleasedPairs bounds the pairs of one page.
const maxUnreleasedPairs = 64

// PairRelease has deleted messages of one pair.
type PairRelease struct {
	ToGroup, To string
	IDs         []MessageID
}

// Batches divides the release into deliveries without messages.
func (r PairRelease) Batches(from string) (batches []*Batch) {
	for ids := range slices.Chunk(r.IDs, maxRelease) {
		batches = append(batches, &Batch{From: from, ToGroup: r.ToGroup, To: r.To, Release: ids})
	}
	return batches
}

// ReleasePage is a part of a key's releases. The response to SettleReleases has those that are still to be made. The next
// request returns it, once their receivers have committed them.
type ReleasePage struct {
	Pairs []PairRelease
	// To, unless it is "", selects one receiver, whose group is ToGroup.
	ToGroup, To string
	// After is the last pair that was read, and IsLast says that no other follows.
	After  ReceiverID
	IsLast bool
}

// settleReleases forgets the releases of a page, and responds with the next page.
func (k *key) settleReleases(made ReleasePage) error {
	k.result.IsUpkeep = true
	for _, r := range made.Pairs {
		if err := k.forgetRelease(r); err != nil {
			return err
		}
	}

	next, err := k.releasesAfter(made)
	k.result.Response = next.append(nil)
	return err
}

func (k *key) forgetRelease(r PairRelease) error {
	p, err := k.loadPair(receiverID(r.ToGroup, r.To))
	if err != nil || !p.isStored() {
		return err
	}

	isReleased := map[MessageID]bool{}
	for _, id := range r.IDs {
		isReleased[id] = true
	}
	p.delivered = slices.DeleteFunc(p.delivered, func(id MessageID) bool { return isReleased[id] })

	if p.first == "" && len(p.delivered) == 0 {
		p.remove()
	} else {
		p.save(p.nextTry)
	}
	return nil
}

// releasesAfter returns the page that follows another. It reads each pair once, so it ends although the key keeps sending.
func (k *key) releasesAfter(last ReleasePage) (page ReleasePage, err error) {
	page = ReleasePage{ToGroup: last.ToGroup, To: last.To, After: last.After, IsLast: true}
	if last.IsLast {
		return page, nil
	}

	var b budget
	all, selected := k.pairPrefix("", ""), k.pairPrefix(last.ToGroup, last.To)
	k.shard.Scan(max(selected, all+string(last.After)+"\x00"), selected, func(name, stored string) bool {
		var p *pair
		if p, err = k.parsePair(ReceiverID(name[len(all):]), stored); err != nil {
			return false
		}
		if len(p.delivered) > 0 {
			page.Pairs = append(page.Pairs, PairRelease{ToGroup: p.group, To: p.to, IDs: p.delivered})
		}

		p.spend(&b)
		page.After = p.id
		page.IsLast = !b.isSpent() && len(page.Pairs) < maxUnreleasedPairs
		return page.IsLast
	})
	return page, err
}

func (p ReleasePage) append(b []byte) []byte {
	b = replica.AppendText(b, p.ToGroup)
	b = appendFlag(replica.AppendText(replica.AppendText(b, p.To), string(p.After)), p.IsLast)
	b = appendNumbers(b, uint64(len(p.Pairs)))
	for _, r := range p.Pairs {
		b = appendNumbers(replica.AppendText(replica.AppendText(b, r.ToGroup), r.To), uint64(len(r.IDs)))
		for _, id := range r.IDs {
			b = replica.AppendText(b, string(id))
		}
	}
	return b
}

func readReleasePage(in *replica.Reader) ReleasePage {
	p := ReleasePage{ToGroup: string(in.Bytes()), To: string(in.Bytes()), After: ReceiverID(in.Bytes()), IsLast: in.Uint() != 0}
	for pairs := in.Uint(); pairs > 0 && !in.Bad; pairs-- {
		r := PairRelease{ToGroup: string(in.Bytes()), To: string(in.Bytes())}
		for ids := in.Uint(); ids > 0 && !in.Bad; ids-- {
			r.IDs = append(r.IDs, MessageID(in.Bytes()))
		}
		p.Pairs = append(p.Pairs, r)
	}
	return p
}

// DecodeReleasePage decodes the response to SettleReleases.
func DecodeReleasePage(b []byte) (ReleasePage, error) {
	in := replica.Reader{B: b}
	p := readReleasePage(&in)
	if in.Bad {
		return ReleasePage{}, errDamaged()
	}
	return p, nil
}

// batchCandidates finds the messages of a pair that a batch may have. A batch has the first messages of its time, but later
// ones can sort before them, if the next leader's clock is behind. So only the messages that were sent earlier count.
type batchCandidates struct {
	// earliest has the lowest numbers of the messages so far, sorted, up to a full batch.
	earliest []string
}

// add takes the pair's messages in their order, and reports whether one is a candidate.
func (c *batchCandidates) add(m Message) bool {
	if _, hasMark := m.rank.byCalendar(); hasMark { // it may have been moved since
		return true
	}

	number := m.rank.number()
	sentBefore, _ := slices.BinarySearch(c.earliest, number)
	if sentBefore == maxBatch {
		return false
	}

	c.earliest = slices.Insert(c.earliest, sentBefore, number)
	c.earliest = c.earliest[:min(len(c.earliest), maxBatch)]
	return true
}
