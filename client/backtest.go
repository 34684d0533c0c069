package client

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// BacktestTimeout is how long a node works on one backtest or advice.
const BacktestTimeout = 2 * time.Minute

// BacktestInput selects the load to replay and the simulation model.
type BacktestInput struct {
	// Days is the number of days of recent history to replay; 7 by default.
	Days float64 `json:"days,omitempty"`
	// Metric is the metric whose sum is the load; the policies' metric by default.
	Metric string        `json:"metric,omitempty"`
	Model  BacktestModel `json:"model,omitzero"`
}

// BacktestModel holds the parameters of the simulated group. Responses include the defaults.
type BacktestModel struct {
	// Capacity is the nominal capacity per instance, in units of the metric; the policies' target by default.
	Capacity *float64 `json:"capacity,omitempty"`
	// Carries is the actual capacity per instance, as a percentage of Capacity; 100 by default.
	Carries *float64 `json:"carries,omitempty"`
	// MaxThroughput is the most load that all instances serve together, as behind a slow database; no limit by default.
	MaxThroughput *float64 `json:"maxThroughput,omitempty"`
	// Price is the price per instance-hour; the template's price by default.
	Price *float64 `json:"price,omitempty"`
	// Startup is the time from launch to serving; by default the measured startup time, or 1m.
	Startup *fsm.Duration `json:"startup,omitempty"`
	// Drain is how long a removed instance is still billed; 30s by default.
	Drain *fsm.Duration `json:"drain,omitempty"`
	// ServiceTime is the duration of a request without queueing; 100ms by default.
	ServiceTime *fsm.Duration `json:"serviceTime,omitempty"`
	// Objective is the latency objective: slower responses are violations; 500ms by default.
	Objective *fsm.Duration `json:"objective,omitempty"`
	// QueueTimeout is the wait after which a request is dropped; 10s by default.
	QueueTimeout *fsm.Duration `json:"queueTimeout,omitempty"`
	// MinSize and MaxSize default to the group's limits.
	MinSize *int `json:"minSize,omitempty"`
	MaxSize *int `json:"maxSize,omitempty"`
	// PeerTarget is the target utilization of the models of other autoscalers, in percent; 70 by default.
	PeerTarget *float64 `json:"peerTarget,omitempty"`
	// Warmup is the initial period of the load, which trains the policies and is not scored.
	Warmup fsm.Duration `json:"warmup,omitzero"`
	// Shape is "steps" (the default) to hold each sample, or "lines" to interpolate between samples.
	Shape string `json:"shape,omitempty"`
	// Scatter adds random variation to the arrivals in each second.
	Scatter bool `json:"scatter,omitempty"`
}

// BacktestChange changes the model from some time on. Omitted settings keep their values.
type BacktestChange struct {
	// At is the time from the start of the load, including the warm-up.
	At fsm.Duration `json:"at"`
	// Startup is the time from launch to serving, for instances launched from then on.
	Startup *fsm.Duration `json:"startup,omitempty"`
	// Carries is the actual capacity per instance, as a percentage of the nominal one.
	Carries *float64 `json:"carries,omitempty"`
	// MaxThroughput is the most load that all instances serve together; 0 for no limit.
	MaxThroughput *float64 `json:"maxThroughput,omitempty"`
}

// BacktestRequest requests a simulation of a group on its recorded load.
type BacktestRequest struct {
	Input BacktestInput `json:"input,omitzero"`
	// With lists overrides to apply together, such as "ahead=on", "load.target=80" or "shrink.window=10m".
	With []string `json:"with,omitempty"`
	// Changes lists up to 32 changes of the model in mid-trace. They apply to every run.
	Changes []BacktestChange `json:"changes,omitempty"`
	// Compare names models of other autoscalers, such as "hpa", or "foresight".
	Compare []string `json:"compare,omitempty"`
	// Points is the approximate number of points per timeline, up to 2000; 0 omits the timelines.
	Points int `json:"points,omitempty"`
}

// Backtest compares scaling configurations on the same load.
type Backtest struct {
	Group string `json:"group"`
	// Metric is the metric whose sum was used as the load.
	Metric string `json:"metric"`
	// From and To delimit the scored period.
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// Scored is the length of the scored period, excluding long gaps.
	Scored fsm.Duration  `json:"scored"`
	Model  BacktestModel `json:"model"`
	// Changes are the changes of the model in mid-trace, in chronological order.
	Changes []BacktestChange `json:"changes,omitempty"`
	// Runs are the results, one per configuration.
	Runs []BacktestRun `json:"runs"`
	// Notes lists caveats, such as gaps in the data and omitted policies.
	Notes []string `json:"notes,omitempty"`
}

// The kinds of a [BacktestRun].
const (
	RunRecorded = "recorded"
	RunCurrent  = "current"
	RunChanged  = "changed"
	RunModel    = "model"
)

// BacktestRun is the result of one scaling configuration.
type BacktestRun struct {
	Name string `json:"name"`
	// Kind is "recorded" sizes, "current" or "changed" settings, or the "model" of another autoscaler.
	Kind string `json:"kind"`
	// Policies describes the policies that were applied.
	Policies []string `json:"policies,omitempty"`
	// InstanceHours counts starting, serving and draining instances.
	InstanceHours float64 `json:"instanceHours"`
	// Cost is omitted if no price is set.
	Cost *float64 `json:"cost,omitempty"`
	// AboveCapacity is the percentage of the time in which the load exceeded the serving instances' capacity.
	AboveCapacity float64 `json:"aboveCapacity"`
	// Violations is the percentage of the load that was served late or dropped.
	Violations float64 `json:"violations"`
	// Changes is the number of size changes.
	Changes int `json:"changes"`
	// Turns is the number of size changes that reversed a change made in the preceding 10 minutes.
	Turns int `json:"turns"`
	// Timeline lists the points in chronological order, skipping long gaps.
	Timeline []BacktestPoint `json:"timeline,omitempty"`
}

// BacktestPoint holds the averages over one interval of a run.
type BacktestPoint struct {
	// From and To delimit the interval.
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// Need is the load divided by the capacity of an instance.
	Need float64 `json:"need"`
	// Supply is the number of serving instances.
	Supply float64 `json:"supply"`
	// Violations is the percentage of the load that was served late or dropped.
	Violations float64 `json:"violations,omitempty"`
}

// AdviceRequest requests the settings that perform best on a group's recorded load.
type AdviceRequest struct {
	Input BacktestInput `json:"input,omitzero"`
	// Above is the percentage of the time that the load may be above capacity; 1 by default.
	Above *float64 `json:"above,omitempty"`
}

// Advice proposes settings for a group.
type Advice struct {
	// Summary explains the trade-off, or why nothing is proposed.
	Summary string `json:"summary"`
	// With lists the proposed changes, in the format of a backtest request.
	With []string `json:"with,omitempty"`
	// Commands are the CLI commands that apply the proposed settings.
	Commands []string `json:"commands,omitempty"`
	// Backtest has the results of the current settings and of the proposed ones, if any.
	Backtest Backtest `json:"backtest"`
}

// Backtest plays a group's recorded load against its policies. It changes nothing.
func (c *Client) Backtest(ctx context.Context, group string, req BacktestRequest, opts ...Option) (*Backtest, error) {
	return c.exchange[Backtest](ctx, http.MethodPost, path("groups", group, "backtest"), req, append(opts, c.awaitBacktest))
}

// Advise searches for better settings on a group's recorded load. It changes nothing.
func (c *Client) Advise(ctx context.Context, group string, req AdviceRequest, opts ...Option) (*Advice, error) {
	return c.exchange[Advice](ctx, http.MethodPost, path("groups", group, "advice"), req, append(opts, c.awaitBacktest))
}

// awaitBacktest extends the default timeout, but not one that the caller has set.
func (c *Client) awaitBacktest(r *request) {
	if !c.patient {
		r.blocking = BacktestTimeout
	}
}
