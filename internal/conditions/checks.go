package conditions

import (
	"context"
	"errors"
	"strconv"

	"github.com/pacelinehq/paceline/cluster/wal"
	"github.com/pacelinehq/paceline/fsm"
)

// Store checks the key-value store. failure returns why it is closed, or nil.
func Store(failure func() error) Check {
	return func(context.Context) []fsm.NodeCondition {
		err := failure()
		if err == nil {
			return nil
		}
		if damage, is := errors.AsType[*wal.DamagedError](err); is {
			return fault(fsm.ConditionStoreDamaged, "", damage.Error())
		}
		return fault(fsm.ConditionStoreClosed, "", err.Error())
	}
}

// Pinger is a driver that depends on another program, such as the Docker engine.
type Pinger interface {
	Name() string
	// Ping returns an error if that program does not work. It has its own timeout.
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
