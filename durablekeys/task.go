package durablekeys

import "time"

// The names of the kinds of scheduled work that belong to tasks (ADR 135).
const (
	KindTask   = "task"
	KindResult = "result"
)

// The limits and defaults of tasks. A task's body and its result may each have MaxMessage of JSON.
const (
	// MaxTasks is how many tasks and results a client's turn may leave in its key. Other turns may leave twice as many.
	MaxTasks    = 1000
	MaxTaskName = 128

	DefaultTaskTimeout  = time.Minute
	MaxTaskTimeout      = 24 * time.Hour
	DefaultTaskAttempts = 15 // about nine minutes
	MaxTaskAttempts     = 10_000
	// MaxTaskPause bounds the pause between two attempts that a task or its reply can ask for.
	MaxTaskPause = 24 * time.Hour

	// DefaultTaskConcurrency leaves two of a server's eight workers to clients, beside the default for alarms.
	DefaultTaskConcurrency = 2
	// TaskDrain is how long a healthy instance that handles tasks may drain, unless its template sets stop.drain.
	TaskDrain = 10 * time.Minute
)

// StatusNoTasks is the status of a task or a result that was not sent, because its owner's version does not handle tasks.
const StatusNoTasks = 10

// Task is one that a turn starts.
type Task struct {
	// ID is random, or derives from the turn's ID. Package entries sets it.
	ID       string
	Name     string
	JSON     []byte
	Timeout  time.Duration
	Attempts int
	// Delay is the time until its first run. MaxPause is that of an [Outcome].
	Delay, MaxPause time.Duration
}

// WaitingTask is a stored task, or its result until that has taken effect.
type WaitingTask struct {
	ID, Name, JSON string
	// IsEnded says that it has its result, which is either the JSON in Result or an Error.
	IsEnded       bool
	Result, Error string
	// Since is when its first run was or is due, or when it ended.
	Since   time.Time
	Timeout time.Duration
	// Attempts is how many it may use.
	Attempts int
	// Tries are those of the task, or else of its result, which keeps only Used.
	Tries
	NextTry time.Time
}
