package history

import (
	"encoding/binary"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// tier is a kind of rows with its own limits. The numbers are on disk and on the wire.
type tier uint8

const (
	fineTier    tier = iota // blocks of 10 s cells
	minuteTier              // blocks of minutes
	hourTier                // blocks of hours, of usageSeries only
	changesTier             // decisions that changed the size
	holdsTier               // decisions that kept it
	tierCount
)

var tiers = [tierCount]struct {
	name         string
	period, kept time.Duration
	percent      uint64 // of Config.MaxBytes
}{
	fineTier:    {"fine", blockCells * FineStep, FineKept, 12},
	minuteTier:  {"minutes", blockCells * MinuteStep, MinutesKept, 40},
	hourTier:    {"usage", blockCells * time.Hour, UsageKept, 2},
	changesTier: {"changes", time.Hour, ChangesKept, 40},
	holdsTier:   {"holds", time.Hour, day, 6},
}

func (t tier) hasBlocks() bool { return t <= hourTier }

// span is the length of a period and step that of a cell, in seconds.
func (t tier) span() int64 { return int64(tiers[t].period / time.Second) }
func (t tier) step() int64 { return t.span() / blockCells }

// locate returns the period and the cell of a second of Unix time.
func (t tier) locate(second int64) (period, int) {
	within := max(0, second) % t.span()
	return period{t, second - within}, int(within / t.step())
}

// period is the rows of all groups in one tier and one stretch of time. It is a
// bucket of the file, and the unit that nodes compare and that expires.
type period struct {
	Tier  tier  `json:"tier"`
	Start int64 `json:"start"`
}

func (p period) name() []byte {
	return binary.BigEndian.AppendUint64([]byte{byte(p.Tier)}, uint64(p.Start))
}

func (p period) end() int64 { return p.Start + p.Tier.span() }

// isKept reports false for a period that has expired, or that this version does not know.
func (p period) isKept(now time.Time) bool {
	return p.Tier < tierCount && p.Start%p.Tier.span() == 0 && p.end() > now.Add(-tiers[p.Tier].kept).Unix()
}

// Two series are not metrics. No metric can have their names.
const (
	sizeSeries  = "#size"  // total is the desired size, mean the serving instances
	usageSeries = "#usage" // total is the instances, mean their cost for an hour
)

// prefixOf begins the keys of a group's rows. A later group of the same name has another.
func prefixOf(g *fsm.Group) string {
	return g.Name + "/" + strconv.FormatInt(g.CreatedAt.UnixNano(), 36) + "/"
}

// address says where a row is kept.
type address struct {
	period
	key string
}

// batch is rows that are merged into the file together.
type batch struct {
	blocks    map[address]*block
	decisions map[address][]byte
}

func newBatch() batch { return batch{map[address]*block{}, map[address][]byte{}} }

func (b batch) len() int { return len(b.blocks) + len(b.decisions) }

// set merges a cell into a series at a second of Unix time.
func (b batch) set(t tier, key string, second int64, c cell) {
	p, k := t.locate(second)
	cells := b.blocks[address{p, key}]
	if cells == nil {
		cells = new(block)
		b.blocks[address{p, key}] = cells
	}
	if c.beats(cells[k]) {
		cells[k] = c
	}
}

// add takes a row of another node. It reports false for one that does not decode.
func (b batch) add(p period, r row) bool {
	a := address{p, string(r.Key)}
	if !p.Tier.hasBlocks() {
		b.decisions[a] = r.Value
		return true
	}
	cells := new(block)
	if !cells.decode(r.Value) {
		return false
	}
	b.blocks[a] = cells
	return true
}
