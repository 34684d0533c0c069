package budget

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

// Cost is an amount of both resources.
type Cost struct {
	Files, Bytes int64
}

// Plus returns the sum of two costs.
func (c Cost) Plus(o Cost) Cost { return Cost{c.Files + o.Files, c.Bytes + o.Bytes} }

func (c Cost) negated() Cost { return Cost{-c.Files, -c.Bytes} }

func (c Cost) eighths(n int64) Cost { return Cost{c.Files * n / 8, c.Bytes * n / 8} }

// shareOf returns the part that a cost is of a limit, in one of the resources.
func (c Cost) shareOf(limit Cost, isMemory bool) float64 {
	if isMemory {
		return float64(c.Bytes) / float64(limit.Bytes)
	}
	return float64(c.Files) / float64(limit.Files)
}

// Owner is whom a claim is charged to.
type Owner struct {
	// Service is empty until a request has named one.
	Service string
	// Client is the zero Addr if it is unknown.
	Client netip.Addr
	// IsLink marks traffic between instances, which has a reserve and is never cut off. It is the same for all owners of a claim.
	IsLink bool
	// IsShared marks a connection that carries the streams of many owners. It counts for none, and is closed only when idle.
	IsShared bool
}

// Budget is what the traffic of one node may take. It is safe for concurrent use.
type Budget struct {
	limit, threshold, linkReserve Cost
	now                           func() time.Duration

	used, links counter
	setAside    atomic.Int64
	shards      [numShards]shard

	mu       sync.Mutex // taken only above the threshold, and before any other lock
	census   *census    // nil if there is no recent one
	shortage Shortage
	shed     [NumActions]atomic.Uint64
}

// New returns a budget with a limit above zero. now is a monotonic clock.
func New(limit Cost, now func() time.Duration) *Budget {
	return &Budget{limit: limit, threshold: limit.eighths(7), linkReserve: limit.eighths(4), now: now}
}

// Limit returns what the budget has in all.
func (b *Budget) Limit() Cost { return b.limit }

// Used returns what is taken now, including what is set aside.
func (b *Budget) Used() Cost { return b.used.load() }

// SetAside replaces the amount of memory that traffic takes outside this process. At most half of the budget is set aside.
func (b *Budget) SetAside(bytes int64) {
	bytes = min(max(bytes, 0), b.limit.Bytes/2)
	b.used.add(Cost{Bytes: bytes - b.setAside.Swap(bytes)})
}

// plenty is the level at which half is used of what is not set aside.
func (b *Budget) plenty() Cost { return b.limit.Plus(Cost{Bytes: b.setAside.Load()}).eighths(4) }

// counter is a sum of costs.
type counter struct {
	files, bytes atomic.Int64
}

func (n *counter) load() Cost { return Cost{n.files.Load(), n.bytes.Load()} }

func (n *counter) add(c Cost) {
	if c.Files != 0 {
		n.files.Add(c.Files)
	}
	n.bytes.Add(c.Bytes)
}

// fits reports whether a cost can be added below a level. A resource that it does not need may be above.
func (n *counter) fits(c, level Cost) bool {
	hasFiles := c.Files <= 0 || n.files.Load()+c.Files <= level.Files
	hasBytes := c.Bytes <= 0 || n.bytes.Load()+c.Bytes <= level.Bytes
	return hasFiles && hasBytes
}
