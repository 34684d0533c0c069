package fsm

import (
	"regexp"
	"time"
)

// Alarms are the settings for the requests that deliver the alarms of durable keys.
type Alarms struct {
	// Timeout is how long an alarm's handler may take before the alarm counts as failed, and is delivered again. By default
	// it is the service's timeouts.request.
	Timeout Duration `json:"timeout,omitzero"`
	// Concurrency is how many alarms each instance gets at a time; 4 by default. Keep it below the instance's number of workers
	// if handlers call other keys. A group that got its durable keys before feature level 15 has none until you set one: each
	// node then delivers 32 alarms at a time, whatever the group's size.
	Concurrency int `json:"concurrency,omitempty"`
	// Path is the path of an alarm's POST request, as the instance gets it; "/" by default.
	Path string `json:"path,omitempty"`
	// GRPCMethod makes each alarm a gRPC call of this method, such as "shop.Cart/Alarm", with an empty message. It needs the
	// instanceProtocol h2c, and cannot be combined with Path.
	GRPCMethod string `json:"grpcMethod,omitempty"`
}

const (
	// defaultAlarmConcurrency leaves half of a server's eight workers for the calls that its alarms make.
	defaultAlarmConcurrency = 4
	maxAlarmConcurrency     = 10_000
	maxAlarmTimeout         = 24 * time.Hour
	maxAlarmPath            = 1024
)

var (
	// alarmPathPattern matches the path and query of a URL, so the path cannot add anything else to a request.
	alarmPathPattern  = regexp.MustCompile(`^/([A-Za-z0-9._~!$&'()*+,;=:@/?-]|%[0-9A-Fa-f]{2})*$`)
	grpcMethodPattern = regexp.MustCompile(`^/?\w+(\.\w+)*/\w+$`)
)

func (s *Service) validateAlarms(f *fieldErrors) {
	const field = "service.routeByShard.alarms"
	a := s.RouteByShard.Alarms

	f.span(field+".timeout", a.Timeout, maxAlarmTimeout)
	f.check(a.Concurrency >= 0 && a.Concurrency <= maxAlarmConcurrency, field+".concurrency", "must be from 1 to %d", maxAlarmConcurrency)

	isPath := len(a.Path) <= maxAlarmPath && alarmPathPattern.MatchString(a.Path)
	f.check(a.Path == "" || isPath, field+".path", "must be a URL's path, such as /alarm, of at most %d characters; percent-encode special characters", maxAlarmPath)
	if a.GRPCMethod == "" {
		return
	}

	isMethod := len(a.GRPCMethod) <= maxAlarmPath && grpcMethodPattern.MatchString(a.GRPCMethod)
	f.check(isMethod, field+".grpcMethod", "must be PACKAGE.SERVICE/METHOD, such as shop.Cart/Alarm")
	f.check(a.Path == "", field+".grpcMethod", "cannot be combined with a path")
	f.check(s.InstanceProtocol == InstanceH2C, field+".grpcMethod", "needs the instanceProtocol h2c (--instance-protocol h2c)")
}

// followAlarms makes a group's settings for alarms follow its durable keys: they end with the keys, and begin with the
// default concurrency. A group that has had no concurrency keeps the limits of feature level 14, so applying its old
// description again changes nothing. old is nil for a new group.
func (tx *Tx) followAlarms(g, old *Group) error {
	route := g.shardRoute()
	if route == nil || tx.Level() < LevelTurns {
		return nil
	}

	wasDurable := old != nil && old.Service.IsDurable()
	hadNoConcurrency := wasDurable && old.shardRoute().Alarms.Concurrency == 0
	switch {
	case route.Durable && route.Alarms.Concurrency == 0 && !hadNoConcurrency:
		editShardRoute(g, func(r *ShardRoute) { r.Alarms.Concurrency = defaultAlarmConcurrency })
	case !route.Durable && wasDurable:
		editShardRoute(g, func(r *ShardRoute) { r.Alarms = Alarms{} })
	case !route.Durable && route.Alarms != Alarms{}:
		return Errorf(Invalid, "group", g.Name, "has settings for alarms, but no durable keys").
			WithHint("set service.routeByShard.durable (--durable)")
	}
	return nil
}
