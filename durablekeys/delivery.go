package durablekeys

import (
	"context"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

// The names of the kinds of scheduled work that reach an owner.
const (
	KindAlarm   = "alarm"
	KindMessage = "message"
)

// TrialWorkOf returns what a kind of scheduled work counts as in the trial of a new version.
func TrialWorkOf(kind string) shardtrial.Work {
	switch kind {
	case KindMessage:
		return shardtrial.Message
	case KindTask, KindResult:
		return shardtrial.Task
	case KindClose:
		return shardtrial.Closing
	}
	return shardtrial.Alarm
}

// AlarmSender is what the leader of a stored shard needs of its proxy for owners with the storage protocol.
type AlarmSender interface {
	// SendAlarm returns the status of the owner's response, or an error like those of [TurnSender].
	SendAlarm(ctx context.Context, d Delivery) (status int, err error)
}

// Delivery is one request that brings scheduled work to the owner of its key.
type Delivery struct {
	Group, Key string
	// Alarm is the revision that set the alarm; 0 for a turn.
	Alarm uint64
	// IsBound says that only Owner may get the request, because it counts against that instance's limit. If the key has
	// another owner, the delivery ends with the kind NotLeader without being sent. Owner is "" while the key has none.
	IsBound bool
	Owner   string
	// TaskTimeout is that of a task, and 0 for all other work.
	TaskTimeout time.Duration
	// FailingSince is when the work was first due, if an earlier delivery has failed.
	FailingSince time.Time
	// IsLast says that the owner has refused the alarm so often that one more 421 is a failure.
	IsLast bool
}

// MayReach reports whether an instance may get the request.
func (d Delivery) MayReach(instance string) bool { return !d.IsBound || d.Owner == instance }

// The status of a delivery is that of its HTTP response, or one of these, which are below all of HTTP's. They are stored
// from feature level 15 on.
const (
	// StatusTimedOut is for a handler that took longer than the alarms' timeout.
	StatusTimedOut = 1
	// StatusCrashed is for an owner that has exited during the delivery, or was replaced as unhealthy. StatusParked is for
	// work that was not sent, because that has happened [MaxCrashes] times.
	StatusCrashed = 2
	StatusParked  = 3
	// StatusPaused is for work whose key is paused. It is no failure, and is never stored.
	StatusPaused = 4
	// statusGRPC plus a gRPC status is for a call that has failed.
	statusGRPC = 50

	grpcUnknown    = 2
	lastGRPCStatus = 16
)

// GRPCFailure returns the status of a delivery whose gRPC status is not 0. A missing or invalid one counts as UNKNOWN.
func GRPCFailure(grpcStatus string) int {
	n, err := strconv.Atoi(grpcStatus)
	if err != nil || n < 1 || n > lastGRPCStatus {
		n = grpcUnknown
	}
	return statusGRPC + n
}

// IsResponse reports whether the status of a delivery is that of a response, in HTTP or gRPC.
func IsResponse(status int) bool { return status > statusGRPC }

// IsHTTPStatus reports whether the status of a delivery is one of HTTP's.
func IsHTTPStatus(status int) bool { return status >= 100 }

// DescribeFailure returns the words for the status of a delivery that has failed.
func DescribeFailure(status int) string {
	switch {
	case IsHTTPStatus(status):
		return "status " + strconv.Itoa(status)
	case status > statusGRPC:
		return "gRPC status " + strconv.Itoa(status-statusGRPC)
	case status == StatusTimedOut:
		return "no response within --alarm-timeout"
	case status == StatusCrashed:
		return "its owner has crashed"
	case status == StatusNoTasks:
		return "the version does not handle tasks"
	case status == StatusNoListeners:
		return "the version does not handle listeners"
	case status == StatusParked:
		return "parked until the next version or a retry, because it has crashed " + strconv.Itoa(MaxCrashes) + " owners"
	}
	return "no response"
}

// Failure is a delivery that has not taken effect.
type Failure struct {
	// Error describes it. Status is that of the delivery, or 0.
	Error  string
	Status int
	// Crashed is the release of the owner that has crashed during it, or 0. HasResponse says that the owner has responded instead.
	Crashed     ReleaseID
	HasResponse bool
	// IsAttempt says that it uses up one of a task's attempts.
	IsAttempt bool
	// Count is the number of failures in a row, and RetryIn the time until the next try; 0 after a task's last attempt.
	Count   int
	RetryIn time.Duration
	// Due is when the work was first due.
	Due time.Time
}

// IsWaiting reports whether the work only waits: for its key to be resumed, or for a version that handles it.
func (f *Failure) IsWaiting() bool {
	return f.Status == StatusPaused || f.Status == StatusNoTasks || f.Status == StatusNoListeners
}

// AlarmTimeout returns how long the handler of an alarm may take in a service with durable keys.
func AlarmTimeout(s *fsm.Service) time.Duration {
	return s.RouteByShard.Alarms.Timeout.Or(s.Timeouts.WithDefaults().Request.Std()).Std()
}
