package openapi

import (
	"fmt"
	"math"
	"reflect"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/jsonbody"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/keyvalue/job"
)

// A rule declares in a schema what the validation of its field enforces. TestDeclaredRulesAreEnforced
// sends the values on both sides of each.
type rule func(*huma.Schema)

func between(least, most float64) rule {
	return func(s *huma.Schema) { s.Minimum, s.Maximum = &least, &most }
}

func atLeast(least float64) rule { return func(s *huma.Schema) { s.Minimum = &least } }

// atMost bounds the length of a text, a list or a map. A text's limit is enforced in bytes.
func atMost(length int) rule {
	return func(s *huma.Schema) {
		switch s.Type {
		case huma.TypeString:
			s.MaxLength = &length
		case huma.TypeArray:
			s.MaxItems = &length
		default:
			s.MaxProperties = &length
		}
	}
}

func oneOf(words ...string) rule {
	return func(s *huma.Schema) {
		for _, word := range words {
			s.Enum = append(s.Enum, word)
		}
	}
}

func isName(s *huma.Schema) { s.Pattern = fsm.NamePattern }

// nameParams are the parameters of paths whose values users choose, as names.
var nameParams = []string{"cron", "group", "keyspace", "notifier", "policy", "pool", "schedule", "secret", "template"}

// fieldRules returns the rules by schema and field. Most fields take 0 for their default, so that is their minimum.
func fieldRules() map[string]rule {
	size := between(0, 10_000)
	percent := between(0, 100)
	port := between(0, math.MaxUint16)
	limit := between(0, 1<<30)
	labels := atMost(64)

	return map[string]rule{
		"Template.args":           atMost(128),
		"Template.environment":    atMost(128),
		"Template.labels":         labels,
		"Template.links":          atMost(fsm.MaxLinks),
		"Template.pricePerHour":   atLeast(0),
		"Template.secrets":        atMost(64),
		"Template.securityGroups": atMost(16),
		"Template.userData":       atMost(16 << 10),
		"Template.volumes":        atMost(fsm.MaxMountedVolumes),

		"HealthCheck.fall":         between(0, 100),
		"HealthCheck.headers":      atMost(16),
		"HealthCheck.port":         port,
		"HealthCheck.rise":         between(0, 100),
		"HealthCheck.statuses":     atMost(16),
		"Networking.containerPort": port,
		"Networking.port":          port,

		"Group.labels":     labels,
		"Group.maxSize":    func(s *huma.Schema) { s.Maximum = new(10_000.0) },
		"Group.minSize":    atLeast(0),
		"Group.nodeLabels": labels,
		"Group.priority":   between(0, 1000),
		"Group.template":   isName,
		"Group.version":    atLeast(0),
		"Group.zones":      atMost(64),

		"Update.maxSurge":       size,
		"Update.maxUnavailable": size,
		"Scaling.maxHourlyCost": atLeast(0),
		"Restraint.rate":        size,
		"Restraint.ratePercent": size,
		"Restraint.tolerance":   percent,

		"Service.hosts":                            atMost(64),
		"Service.listeners":                        atMost(16),
		"Listener.port":                            port,
		"Listener.protocol":                        oneOf(fsm.ProtocolHTTP, fsm.ProtocolTCP),
		"InternalListener.port":                    port,
		"InternalListener.protocol":                oneOf(fsm.ProtocolHTTP, fsm.ProtocolTCP),
		"Balancer.panicThresholdPercent":           percent,
		"Balancer.policy":                          oneOf(fsm.BalancerPolicies()...),
		"Stickiness.strategy":                      oneOf(fsm.StickyStrategies()...),
		"ServiceHealth.consecutiveFailures":        between(0, 1000),
		"ServiceHealth.maxEjectedPercent":          percent,
		"Retry.attempts":                           between(0, 10),
		"Retry.budgetPercent":                      percent,
		"ServiceLimits.maxBodyMiB":                 limit,
		"ServiceLimits.maxConnections":             limit,
		"ServiceLimits.maxConnectionsPerClient":    limit,
		"ServiceLimits.maxInFlightPerInstance":     limit,
		"ServiceLimits.maxQueue":                   limit,
		"ServiceLimits.requestsPerSecond":          limit,
		"ServiceLimits.requestsPerSecondPerClient": limit,

		"Policy.adjustment":        between(1, 10_000),
		"Policy.evaluationPeriods": between(0, 60),
		"Policy.formula":           atMost(1024),
		"Policy.query":             atMost(1024),
		"Policy.steps":             atMost(8),
		"Fallback.size":            size,
		"MetricsRequest.samples":   atMost(limits.MaxSamples),
		"BacktestRequest.points":   between(0, 2000),

		"Keyspace.database":  between(0, fsm.MaxDatabase),
		"Keyspace.quotaMiB":  limit,
		"Keyspace.shards":    between(0, fsm.HashSlots),
		"Keyspace.placement": oneOf(fsm.Balanced, fsm.Ring, fsm.ByLoad),
		"Keyspace.strategy":  oneOf(fsm.ByHash, fsm.ByRange, fsm.ByDirectory),
		"KeyBatch.items":     atMost(client.MaxBatchKeys),
		"Job.limit":          between(0, job.MaxTop),

		"NodePool.labels": labels,
		"NodePool.max":    between(0, 1000),
		"NodePool.min":    atLeast(0),
		"NodePool.params": atMost(32),
		"NodePool.price":  between(0, 1e9),
		"NodePool.rate":   between(0, 100),
		"NodePool.zones":  atMost(64),

		"BackupSchedule.exclude": atMost(256),
		"BackupSchedule.keep":    between(0, 400),
		"Heartbeat.output":       atMost(limits.MaxHeartbeatOutput),
		"Heartbeat.status":       oneOf(client.HeartbeatPass, client.HeartbeatFail),
		"InvitationRequest.uses": between(0, 1000),
		"SuspendRequest.reason":  atMost(256),
		"TokenRequest.data":      atMost(100),
		"TokenRequest.groups":    atMost(100),
		"TokenRequest.name":      isName,
	}
}

// defaults returns values whose fields that are set are the defaults, as the code that applies them has them.
// A default that depends on other fields, or on the stored resource, is left to the field's description:
// some generated clients send every default.
func defaults() []any {
	service := fsm.Service{}.WithDefaults()
	internal := fsm.Service{Internal: &fsm.InternalListener{}}.WithDefaults().Internal
	template := fsm.Template{HealthCheck: &fsm.HealthCheck{}}
	stop, check := template.StopOrDefault(), template.CheckOrDefault()
	var update fsm.Update
	var cron fsm.Cron
	var pool fsm.NodePool

	return []any{
		service.Balancer, service.Health, service.Limits, service.Listeners[0], service.Retry, service.Stickiness, service.Timeouts, *internal,
		fsm.Stop{Timeout: stop.Timeout, Drain: stop.Drain}, // without a signal, a container gets that of its image
		fsm.HealthCheck{Timeout: check.Timeout, Rise: check.Rise},
		fsm.GroupBackup{MaxPause: fsm.Duration(fsm.GroupBackup{}.MaxPauseOrDefault())},
		fsm.Update{
			Bake: new(fsm.Duration(update.BakeOrDefault())), Deadline: fsm.Duration(update.DeadlineOrDefault()), Watch: new(fsm.Duration(update.WatchOrDefault())),
		},
		fsm.Cron{Deadline: fsm.Duration(cron.DeadlineOrDefault()), Timeout: fsm.Duration(cron.TimeoutOrDefault())},
		fsm.NodePool{Rate: pool.RateOrDefault(), RemoveAfter: fsm.Duration(pool.RemoveAfterOrDefault()), JoinTimeout: fsm.Duration(pool.JoinTimeoutOrDefault())},
		fsm.Fallback{After: fsm.Duration(new(fsm.Fallback).AfterOrDefault())},
		fsm.BackupSchedule{Timeout: fsm.Duration(new(fsm.BackupSchedule).TimeoutOrDefault())},
		fsm.BackupCommands{Timeout: fsm.Duration(new(fsm.BackupCommands).TimeoutOrDefault())},
		client.MaintenanceRequest{RetryAfter: fsm.Duration(new(fsm.Maintenance).RetryAfterOrDefault())},
		client.InvitationRequest{Uses: limits.DefaultInvitationUses, TTL: fsm.Duration(limits.DefaultInvitationTTL)},
	}
}

// addRules declares the bounds and defaults of fields.
func addRules(schemas map[string]*huma.Schema) error {
	for path, declare := range fieldRules() {
		name, field, _ := strings.Cut(path, ".")
		if schemas[name] == nil || schemas[name].Properties[field] == nil {
			return fmt.Errorf("there is a rule for %s, but no such field", path)
		}
		declare(schemas[name].Properties[field])
	}

	for _, filled := range defaults() {
		v := reflect.ValueOf(filled)
		s, fields := schemas[v.Type().Name()], jsonbody.ShapeOf(v.Type())
		for k, field := range fields.Names {
			if value := v.FieldByIndex(fields.Index[k]); !value.IsZero() {
				s.Properties[field].Default = value.Interface()
			}
		}
	}
	return nil
}

// schema describes the values of a query parameter.
func schema(p api.Param) *huma.Schema {
	s := &huma.Schema{Type: p.Kind, Default: p.ByDefault}
	oneOf(p.Enum...)(s)
	if p.Kind == huma.TypeInteger {
		s.Format = "int64"
		s.Minimum = new(float64(p.Least))
	}
	if p.Most > 0 {
		s.Maximum = new(float64(p.Most))
	}

	if p.Repeated {
		return &huma.Schema{Type: huma.TypeArray, Items: s, MaxItems: new(limits.MaxRepeated)}
	}
	return s
}
