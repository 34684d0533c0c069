package memlimit

import (
	"runtime/metrics"

	"github.com/prometheus/procfs"
)

// mappable returns what the resource limits leave to the Go runtime, beside the mappings that it does not count.
func mappable() int64 {
	self, err := procfs.Self()
	if err != nil {
		return None
	}
	limits, err := self.Limits()
	if err != nil {
		return None
	}
	status, err := self.NewStatus()
	if err != nil {
		return None
	}

	total := []metrics.Sample{{Name: "/memory/classes/total:bytes"}}
	metrics.Read(total)
	counted := int64(total[0].Value.Uint64())

	left := func(limit, used uint64) int64 {
		if limit >= None {
			return None
		}
		return int64(limit) - max(0, int64(used)-counted)
	}
	return min(left(limits.DataSize, status.VmData), left(limits.AddressSpace, status.VmSize))
}
