package fsm

import "time"

// ConditionType is the kind of a [NodeCondition].
type ConditionType string

// The types of node conditions.
const (
	ConditionDiskLow       ConditionType = "disk_low"
	ConditionDiskFull      ConditionType = "disk_full"
	ConditionDiskStalled   ConditionType = "disk_stalled"
	ConditionLogNotApplied ConditionType = "log_not_applied"
	ConditionStoreClosed   ConditionType = "store_closed"
	ConditionStoreDamaged  ConditionType = "store_damaged"
	ConditionDriverDown    ConditionType = "driver_down"
	ConditionPortNotOpen   ConditionType = "port_not_open"
)

// NodeCondition is a fault of a node that is still reachable.
type NodeCondition struct {
	// Type is "disk_low", "disk_full", "disk_stalled", "log_not_applied", "store_closed", "store_damaged", "driver_down"
	// or "port_not_open".
	Type ConditionType `json:"type"`
	// Subject is the name of the driver, or the number of the port; empty for other types.
	Subject string `json:"subject,omitempty"`
	// Message describes the fault.
	Message string `json:"message"`
	// Since is when the condition began.
	Since time.Time `json:"since"`
}
