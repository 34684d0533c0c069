package conditions

import (
	"context"
	"errors"
	"strconv"

	"github.com/pacelinehq/paceline/cluster/wal"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// Store checks the key-value store in a directory. failure returns why it is closed, or nil.
func Store(dir string, failure func() error) Check {
	return func(context.Context) []fsm.NodeCondition {
		err := failure()
		if err == nil {
			return nil
		}
		if damage, is := errors.AsType[*wal.DamagedError](err); is {
			return fault(fsm.ConditionStoreDamaged, dir, damage.Error())
		}
		if errors.Is(err, store.ErrLostRecords) {
			return fault(fsm.ConditionStoreDamaged, dir, store.ErrLostRecords.Error())
		}
		return fault(fsm.ConditionStoreClosed, "", err.Error())
	}
}

// StoreFull checks whether the store has enough disk space to grow.
func StoreFull(isFull func() bool) Check {
	return func(context.Context) []fsm.NodeCondition {
		if !isFull() {
			return nil
		}
		return fault(fsm.ConditionStoreFull, "", "the store needs disk space for twice its data, to compact its log")
	}
}

// StoreSetAside reports the directories of damaged stores, which only an operator deletes.
func StoreSetAside(list func() []string) Check {
	const most = 4 // other conditions must fit beside them

	return func(context.Context) (faults []fsm.NodeCondition) {
		dirs := list()
		for _, dir := range dirs[max(0, len(dirs)-most):] {
			faults = append(faults, fault(fsm.ConditionStoreSetAside, dir, "its files are in "+dir)...)
		}
		return faults
	}
}

// Shortage checks for a lack of file descriptors, memory, processes or local ports. cause returns it, or nil.
func Shortage(cause func() error) Check {
	return func(context.Context) []fsm.NodeCondition {
		err := cause()
		if err == nil {
			return nil
		}
		return fault(fsm.ConditionResourcesExhausted, "", err.Error())
	}
}

// Pinger is a driver that depends on something else, such as the Docker engine or the kernel's sandbox.
type Pinger interface {
	Name() string
	// Ping returns an error if that does not work. It has its own timeout.
	Ping(ctx context.Context) error
}

// Driver checks a driver.
func Driver(d Pinger) Check {
	return func(ctx context.Context) []fsm.NodeCondition {
		err := d.Ping(ctx)
		if err == nil {
			return nil
		}
		return fault(fsm.ConditionDriverDown, d.Name(), err.Error())
	}
}

// Ports checks the ports of services. unopened returns those that the node cannot open, each with the reason.
func Ports(unopened func(ctx context.Context) map[int]string) Check {
	return func(ctx context.Context) (faults []fsm.NodeCondition) {
		for port, reason := range unopened(ctx) {
			subject := strconv.Itoa(port)
			faults = append(faults, fault(fsm.ConditionPortNotOpen, subject, "cannot listen on port "+subject+": "+reason)...)
		}
		return faults
	}
}
