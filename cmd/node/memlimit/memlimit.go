package memlimit

import (
	"math"
	"runtime/debug"
	"sync"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

const (
	// None stands for no limit.
	None = math.MaxInt64
	// headroom is what a node needs beside its store: the state, Raft, the proxy, and requests in flight.
	headroom = 96 << 20
)

// Limits are the bounds on this process's memory, in bytes.
type Limits struct {
	// Physical is the memory of the machine or the cgroup.
	Physical int64
	// Mapped is what RLIMIT_DATA and RLIMIT_AS leave to the Go runtime.
	Mapped int64
	// Soft is GOMEMLIMIT.
	Soft int64
}

// Detect returns the limits as they were at its first call.
func Detect() Limits { return detected() }

var detected = sync.OnceValue(func() Limits {
	return Limits{Physical: min(read(memlimit.FromSystem), read(memlimit.FromCgroup)), Mapped: mappable(), Soft: debug.SetMemoryLimit(-1)}
})

func read(provider memlimit.Provider) int64 {
	bytes, err := provider()
	if err != nil || bytes == 0 {
		return None
	}
	return int64(min(bytes, None))
}

// Hard is the memory beyond which the process dies.
func (l Limits) Hard() int64 { return min(l.Physical, l.Mapped) }

// StoreLimit is the default limit for keys and values: half of what is left beside the headroom. The other half is for
// garbage, and for copies of shards. It is 0 if no limit is known.
func (l Limits) StoreLimit() int64 {
	available := min(l.Hard(), l.Soft)
	if available == None {
		return 0
	}
	return max((available-headroom)/2, available/8)
}

// MaxStoreLimit is the most that keys and values can take without putting the process at risk.
func (l Limits) MaxStoreLimit() int64 { return max((l.Hard()-headroom)/10*7, l.StoreLimit()) }

// RuntimeLimit is the memory limit for the Go runtime. Limits on mappings need a wider margin: they also count the pages
// that the runtime has given back, so a fragmented heap exceeds them long before it exceeds the runtime's limit.
func (l Limits) RuntimeLimit() int64 {
	if l.Soft != None || l.Hard() == None {
		return l.Soft
	}
	return min(l.Physical/10*9, l.Mapped/8*5)
}

// TrafficLimit is the memory for the proxy's connections and requests: a quarter of the runtime's limit, or less
// beside a store whose limit was raised. It is 0 if no limit is known.
func (l Limits) TrafficLimit(store int64) int64 {
	available := min(l.RuntimeLimit(), l.Hard())
	if available == None {
		return 0
	}
	return max(min(available/4, available-store-store/4), available/16)
}

// LimitRuntime has the garbage collector keep the process below its limits.
func (l Limits) LimitRuntime() { debug.SetMemoryLimit(l.RuntimeLimit()) }
