package replica_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// rules are those of the replication. Each test builds the packages without one, and a story, a test
// of a loss or the walks must find that.
var rules = []fsmtest.Rule{
	{Name: "the commit number never falls", File: "leadership.go", With: "if n <= l.committed {\n\t\treturn\n", Without: "if n == l.committed {\n\t\treturn\n"},
	{Name: "who joins has all that the leader held when it took over", File: "leadership.go", With: "p.sure >= max(l.committed, l.held) &&", Without: "p.sure >= l.committed &&"},
	{Name: "who joins has said so by a state that knows the row", File: "leadership.go", With: " && p.seen >= row.Version", Without: ""},
	{Name: "who joins has not been started again since", File: "../../fsm/store_replicas.go", With: " && c.Seen >= s.Since", Without: ""},
	{Name: "a write waits for a store that may have joined", File: "leadership.go", With: "l.joining == 0 {", Without: "true {"},
	{Name: "a proposed join counts until a new version decides it", File: "replica.go", With: "r.lead != nil && changed", Without: "r.lead != nil && (changed || true)"},
	{Name: "a silent store is needed until the row says that it has left", File: "leadership.go", With: "if s != l.r.store {", Without: "if s != l.r.store && l.follower(s).stage == streaming {"},
	{Name: "a command is refused if the row has changed", File: "../../fsm/store_replicas.go", With: "case r.Version != c.Version:", Without: "case c.Shard < 0:"},
	{Name: "a message names the store that it is for", File: "replica.go", With: "case m.to != r.store || ", Without: "case "},
	{Name: "a copy begins with what is committed", File: "leadership.go", With: "l.r.table.clone(l.committed)", Without: "l.r.table.clone(l.r.table.high())"},
	{Name: "a copy counts when it has all that the leader held when it took over", File: "leadership.go", With: "m.last = m.upTo >= max(l.committed, l.held)", Without: "m.last = true"},
	{Name: "a copy begins with nothing if the leader has forgotten a deletion", File: "leadership.go", With: "p.since < l.r.table.forgot", Without: "false"},
	{Name: "a sweep notes which deletions it has forgotten", File: "memory.go", With: "t.forgot = max(t.forgot, Number(e.Number))", Without: "_ = e"},
	{Name: "a sweep forgets only committed deletions", File: "memory.go", With: "min(upTo, t.known)", Without: "upTo"},
	{Name: "a copy inherits which deletions are forgotten", File: "replica.go", With: "entries: m.entries, forgot: m.forgot", Without: "entries: m.entries"},
	{Name: "the cleaner keeps what is not known to be committed", File: "clean.go", With: "r.table.after(c.upTo); len", Without: "r.table.after(r.table.high()); len"},
	{Name: "a copy needs what it is built on", File: "content.go", With: "n.Copy = n.Table //", Without: "n.Copy = record //"},
	{Name: "after a loss was accepted, stores that were not there begin with nothing", File: "leadership.go", With: "m.upTo.epoch() < l.r.row.Alone", Without: "false"},
	{Name: "a copy acknowledges what is on its disk", File: "replica.go", With: "r.table.high(), r.sure, r.table.known", Without: "r.table.high(), r.table.high(), r.table.known"},
	{Name: "a leader that starts again gets a new epoch", File: "../../fsm/store.go", With: "case r.Leader == store, r.Leader == 0", Without: "case r.Leader == 0"},
	{Name: "a copy refuses the leader of an older epoch", File: "replica.go", With: "r.row.Epoch != m.epoch || r.row.Leader != m.from ||", Without: ""},
	{Name: "only who is in sync leads", File: "../../fsm/store_replicas.go", With: "(slices.Contains(r.InSync, c.Lead) ||", Without: "(true ||"},
	{Name: "a disk that has missed a process is a new store", File: "../../fsm/store.go", With: "if exists && old.Opened > c.Opened {", Without: "if false {"},
	{Name: "no set shrinks below minInSync", File: "../../fsm/store_replicas.go", With: " || len(r.InSync) <= k.MinInSync)", Without: ")"},
	{Name: "a read returns what is committed", File: "items.go", With: "v.r.table.committed(v.r.table.newest(key))", Without: "v.r.table.newest(key)"},
	{Name: "a new leader answers no read before all that it held is committed", File: "replica.go", With: "return r.lead.committed >= r.lead.held", Without: "return true"},
	{Name: "rows that may be older than the data appoint nobody", File: "../../fsm/cluster.go", With: "tx.distrustReplicas()", Without: ""},
	{Name: "the entries of one write are sent together", File: "table.go", With: "!list[i-1].joined && ", Without: ""},
	{Name: "a split comes when all leaders hold their writes", File: "../../fsm/shard_split.go", With: "known && (r.Version > c.Seen || r.Leader == 0)", Without: "known && false"},
	{Name: "a split waits until no follower has writes of an earlier leader", File: "split.go", With: "!r.Streams(store) || r.Lacks(store)", Without: "false"},
	{Name: "a leader holds its writes until its row changes", File: "replica.go", With: "if r.lead != nil && changed {\n\t\tr.lead.joining, r.lead.holds = 0, false", Without: "if r.lead != nil {\n\t\tr.lead.holds = false\n\t}\n\tif r.lead != nil && changed {\n\t\tr.lead.joining = 0"},
	{Name: "a shard is named by its keys", File: "id.go", With: "uint64(id.Division)<<divisionShift | uint64(id.Shard)", Without: "uint64(id.Shard)"},
	{Name: "the parts of a shard inherit which deletions are forgotten", File: "split.go", With: "= t.known, t.forgot,", Without: "= t.known, 0,"},
	{Name: "the parts of a shard inherit what can be undone", File: "split.go", With: "p.replaced = append(p.replaced, t.replaced[i])", Without: "_ = i; p.replaced = append(p.replaced, nil)"},
	{Name: "after a split, numbers begin with the new epoch", File: "leadership.go", With: "firstOf(l.r.row.Epoch)+Number(l.count)", Without: "l.r.table.high()+Number(i+1)"},
	{Name: "a replica from the disk waits for its check", File: "check.go", With: "case !r.check.unchecked:", Without: "case true:"},
	{Name: "a replica that is behind does not lead", File: "check.go", With: "if r.IsBehind(epoch, high) {", Without: "if false {"},
	{Name: "a disk is blamed only for an entry of its own part", File: "check.go", With: "l.r.table.lastCommitted", Without: "l.committed"},
	{Name: "a leader commits once its disk says that it leads", File: "replica.go", With: "\t\tr.sure = 0\n", Without: ""},
	{Name: "the parts of an unchecked shard are unchecked", File: "split.go", With: "unchecked: r.check.unchecked, ", Without: ""},
	{Name: "a leader expects committed entries only of stores in sync", File: "check.go", With: "if slices.Contains(l.r.row.InSync, hello.to) {", Without: "if true {"},
	{Name: "a copy on a retained table needs the leader's digest", File: "stale.go", With: "return last.forgot == r.next.digest()", Without: "return true"},
	{Name: "the last message of a copy has a digest", File: "digest.go", With: "case m.last:", Without: "case false:"},
	{Name: "that digest leaves out later entries", File: "digest.go", With: "t.clone(m.upTo).digest()", Without: "t.digest()"},
	{Name: "a full copy of several rounds needs no digest", File: "stale.go", With: " || r.check.isSuperseded:", Without: ":"},
	{Name: "a table that differs is set aside", File: "stale.go", With: "r.check.aside = r.table.clone(r.table.high())", Without: "r.check.isSuperseded = true"},
	{Name: "a table that a leap has passed over does not become stale", File: "stale.go", With: " && r.yieldTo(leap)", Without: ""},
	{Name: "only a table that nobody wants becomes stale", File: "stale.go", With: "if r.IsRetained() && ", Without: "if "},
	{Name: "a stale table is not dropped before it is set aside", File: "stale.go", With: "r.check.isStale && r.check.aside == nil", Without: "r.check.isStale"},
	{Name: "a stale table never leads", File: "replica.go", With: "if r.check.isStale && slices", Without: "if false && slices"},
	{Name: "a stale table goes before a full copy", File: "replica.go", With: "r.dropStaleBase()", Without: ""},
	{Name: "a copy that counts is not stale", File: "replica.go", With: "check{leap: f.leap}", Without: "check{leap: f.leap, isStale: r.check.isStale}"},
	{Name: "the parts of a stale table are stale", File: "split.go", With: "tables[n], r.check.isStale", Without: "tables[n], false"},
	{Name: "a table with newer committed entries than its leader had is set aside", File: "check.go", With: "t.lastCommitted > l.High || ", Without: ""},
	{Name: "a full copy that lacks a committed entry does not replace it unsaved", File: "replica.go", With: "if f.isFull && ", Without: "if false && "},
	{Name: "a longer tail is not set aside after a check", File: "check.go", With: "const checkedEpoch = math.MaxUint64", Without: "const checkedEpoch = math.MaxUint64 & 0"},
	{Name: "a table of a later epoch than its leader's is set aside", File: "check.go", With: "r.table.reaches(hello.epoch + 1)", Without: "false"},
	{Name: "a table that begins to differ is saved", File: "digest.go", With: "r.check.differs && !r.hasDiffered", Without: "false"},
	{Name: "a difference is saved once", File: "digest.go", With: " && !r.hasDiffered", Without: ""},
	{Name: "a rebased table passes over every other one", File: "check.go", With: "if r.check.isRebased {", Without: "if false {"},
	{Name: "a rebased table has no number of a later epoch", File: "rebase.go", With: "if !r.table.reaches(epoch) {", Without: "if true {"},
	{Name: "an undone entry gives way to the one before it", File: "table.go", With: "if prev != nil {", Without: "if false {"},
}

// TestRules proves that the tests find each rule's absence.
func TestRules(t *testing.T) {
	fsmtest.CheckRules(t, rules, "TestAside|TestLoss|TestRebase|TestStale|TestStories|TestWalks")
}

// pullRules are those of the copy of a reshard.
var pullRules = []fsmtest.Rule{
	{Name: "a deposed leader is ignored", File: "pull.go", With: "p.Committed < c.newest", Without: "false"},
	{Name: "a forgotten deletion restarts the copy", File: "pull.go", With: "p.Forgot > c.next.Since", Without: "false"},
	{Name: "a loss restarts the copy", File: "pull.go", With: "c.started && p.Loss != c.loss", Without: "false"},
	{Name: "a walk shows the moment of its first page", File: "pull.go", With: "Pull{Since: c.walksTo}", Without: "Pull{Since: p.Committed}"},
	{Name: "only committed entries are copied", File: "pull.go", With: "take(t.committed(e, true))", Without: "take(e, true)"},
	{Name: "history is used only if it is complete", File: "pull.go", With: " && p.Since >= t.from", Without: ""},
	{Name: "a moved value keeps its revision", File: "pull.go", With: "e.revision = e.Revision()", Without: "_ = e"},
}

func TestPullRules(t *testing.T) { fsmtest.CheckRules(t, pullRules, "TestPullWalks") }

// salvageRules are those of the merge of damaged logs.
var salvageRules = []fsmtest.Rule{
	{Name: "a hole ends the base", File: "fragments.go", With: "f.isUntrimmed && f.holes == 0", Without: "f.isUntrimmed"},
	{Name: "a trimmed log begins with no base", File: "fragments.go", With: "f.isUntrimmed && f.holes == 0", Without: "f.holes == 0"},
	{Name: "a fragment covers from its first put", File: "fragments.go", With: "c.entries[0].Number - 1", Without: "c.entries[0].Number - 2"},
	{Name: "only a base forgets deletions", File: "fragments.go", With: "d.covers && d.above == 0", Without: "d.covers"},
	{Name: "a copy without its beginning covers nothing", File: "fragments.go", With: "d.isLoose = true", Without: "d.isLoose = false"},
	{Name: "a copy on the own table covers only what it has carried", File: "fragments.go", With: "d.copyAbove = c.known //", Without: "d.copyAbove = 0 //"},
	{Name: "a loose copy ends the table that it replaces", File: "fragments.go", With: "if !d.covers {", Without: "if false {"},
	{Name: "a part covers no more than the shard did", File: "fragments.go", With: "above: whole.above,", Without: "above: 0,"},
	{Name: "a part reaches as high as the shard did", File: "fragments.go", With: "max(x.High, d.floor)", Without: "x.High"},
	{Name: "a split onto a part that exists covers nothing", File: "fragments.go", With: "f.current[r.id] == nil && f.sealed[r.id] == nil", Without: "true"},
	{Name: "a page undoes the entries above its link", File: "fragmentpage.go", With: "max(q.UpTo, t.known)", Without: "t.high()"},
	{Name: "a tail ends with its link", File: "fragmentpage.go", With: "max(q.Above, q.UpTo)", Without: "t.high()"},
	{Name: "a page has only the keys of its part", File: "fragmentpage.go", With: "q.Part != q.Extent.Shard &&", Without: "false &&"},
	{Name: "an open replica is read only as it was", File: "fragmentpage.go", With: "now != q.Extent", Without: "false"},
	{Name: "a deposed leader serves only its own epoch", File: "salvage.go", With: "need.epoch() == o.High.epoch()", Without: "true"},
	{Name: "writes that were given up are in no link", File: "salvage.go", With: "o.predatesLoss && o.Known > need", Without: "false"},
	{Name: "the end has the highest standing", File: "salvage.go", With: "cmp.Compare(o.Epoch, top.Epoch)", Without: "0"},
	{Name: "a whole shard has no gap", File: "salvage.go", With: "len(p.gaps) == 0", Without: "true"},
	{Name: "a whole shard has a proven end", File: "salvage.go", With: "&& isEndProven:", Without: "&& true:"},
	{Name: "only a store in sync proves the end", File: "salvage.go", With: "slices.Contains(row.InSync, s.Store)", Without: "len(row.InSync) > 0"},
	{Name: "only the last stretch proves the end", File: "salvage.go", With: "o.Stretch == s.Holes", Without: "true"},
	{Name: "a proof does not lie above the end", File: "salvage.go", With: "o.High > end", Without: "false"},
	{Name: "a proof is from after the last loss", File: "salvage.go", With: "|| o.Epoch < row.Alone {", Without: "|| false {"},
	{Name: "one damaged log proves nothing beside another store in sync", File: "salvage.go", With: "len(row.InSync) <= 1", Without: "true"},
	{Name: "a later fragment ends those of a lost history", File: "fragments.go", With: "old.Known > x.High", Without: "false"},
	{Name: "a fragment ahead of the row is never whole", File: "salvage.go", With: "&& x.isAheadOf(row)", Without: "&& false"},
	{Name: "a store out of sync offers nothing ahead of the row", File: "salvage.go", With: "o.isAheadOf(row) && !isInSync(o)", Without: "false"},
	{Name: "a loss without a proven end is not counted", File: "salvage.go", With: "p.IsCounted = isEndProven", Without: "p.IsCounted = true"},
	{Name: "a gap that spans epochs is not counted", File: "salvage.go", With: "g.above.epoch() != g.upTo.epoch()", Without: "false"},
	{Name: "a lost history is never whole", File: "salvage.go", With: "return s.HasLostHistory", Without: "return false"},
	{Name: "the highest number of a key wins", File: "salvagemerge.go", With: "i.Number > newest.Number", Without: "false"},
	{Name: "a gap takes only its own numbers", File: "salvagemerge.go", With: "g.above < n && n <= g.upTo", Without: "g.above < n"},
	{Name: "a salvaged table knows what was forgotten", File: "salvagemerge.go", With: "max(piece.forgot, supplier.Forgot)", Without: "min(piece.forgot, supplier.Forgot)"},
	{Name: "the tail of a whole shard stays uncommitted", File: "salvage.go", With: "p.Verdict != Whole", Without: "true"},
}

func TestRulesOfSalvage(t *testing.T) { fsmtest.CheckRules(t, salvageRules, "TestSalvage") }
