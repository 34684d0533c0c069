package conditions

import (
	"context"
	"fmt"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// StoreMemory checks the store's memory. Keys that may be evicted do not count: a cache is meant to be full.
func StoreMemory(usage func() (store.NodeUsage, map[string]store.Usage)) Check {
	return func(context.Context) []fsm.NodeCondition {
		own, _ := usage()
		kept := own.Bytes - own.Evictable

		switch {
		case own.Limit == 0:
			return nil
		case kept >= own.Limit:
			return fault(fsm.ConditionMemoryFull, "", fmt.Sprintf("the limit is %d MiB", own.Limit>>20))
		case kept*100 >= own.Limit*store.WarnPercent:
			return fault(fsm.ConditionMemoryLow, "", fmt.Sprintf("over %d %% of %d MiB are used", store.WarnPercent, own.Limit>>20))
		}
		return nil
	}
}
