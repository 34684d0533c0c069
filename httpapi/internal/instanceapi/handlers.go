// Package instanceapi serves instances, with their health, logs, consoles and usage.
package instanceapi

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Status func() client.ClusterStatus
	// Evidence supplies the nodes' reports about their machines.
	Evidence func(context.Context) diagnosis.Evidence
	// Audit records the end of a console.
	Audit func(fsm.AuditRecord)
	// AllowEnv lists the variables that may be set although they make programs load code.
	AllowEnv     []string
	WriteTimeout time.Duration

	// The rest may be nil.
	Consoles      Consoles
	Fleet         Fleet
	Heartbeats    Heartbeats
	Logs          LogSource
	Output        func(context.Context, *fsm.Instance) (client.InstanceOutput, error)
	InstanceUsage func(ctx context.Context, nodes []string) map[string]client.ProcessUsage
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps Deps
}

// New returns the handlers. It resolves missing and optional dependencies.
func New(deps Deps) *Handlers {
	if deps.Fleet == nil {
		deps.Fleet = missing{}
	}
	if deps.Heartbeats == nil {
		deps.Heartbeats = missing{}
	}
	if deps.Logs == nil {
		deps.Logs = missing{}
	}
	if deps.Output == nil {
		deps.Output = missing{}.output
	}
	if deps.InstanceUsage == nil {
		deps.InstanceUsage = missing{}.usage
	}
	return &Handlers{deps: deps}
}

// Fleet reads the results of health checks.
type Fleet interface {
	Checks(ctx context.Context, i *fsm.Instance) ([]client.CheckResult, error)
}

// missing stands in for the dependencies that a node lacks.
type missing struct{}

func (missing) Checks(context.Context, *fsm.Instance) ([]client.CheckResult, error) {
	return nil, api.Unavailable("does not store health check results")
}

func (missing) Heartbeat(context.Context, string, client.Heartbeat) (client.HeartbeatTaken, error) {
	return client.HeartbeatTaken{}, api.Unavailable("does not accept heartbeats")
}

func (missing) Logs(context.Context, string, LogQuery) (LogChunk, error) {
	return LogChunk{}, api.Unavailable("does not serve logs")
}

func (missing) output(context.Context, *fsm.Instance) (client.InstanceOutput, error) {
	return client.InstanceOutput{}, api.Unavailable("does not serve the output of instances")
}

func (missing) usage(context.Context, []string) map[string]client.ProcessUsage { return nil }
