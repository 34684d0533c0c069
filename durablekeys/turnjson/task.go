package turnjson

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
	"github.com/pacelinehq/paceline/fsm"
)

var taskMembers = []string{"body", "name", "timeout", "attempts", "delay", "maxPause"}

// TaskFields returns the members of a task's turn that describe it.
func TaskFields(t *durablekeys.WaitingTask) []byte {
	b := valuejson.AppendString(append(ScheduledFields(durablekeys.KindTask, t.JSON), `,"name":`...), t.Name)
	return strconv.AppendInt(append(b, `,"attempt":`...), int64(t.Used+1), 10)
}

// ResultFields returns the members of a result's turn that describe it.
func ResultFields(t *durablekeys.WaitingTask) []byte {
	b := valuejson.AppendString(append(ScheduledFields(durablekeys.KindResult, t.JSON), `,"name":`...), t.Name)
	b = valuejson.AppendString(append(b, `,"task":`...), t.ID)
	b = append(append(b, `,"result":`...), cmp.Or(t.Result, "null")...)
	if t.Error == "" {
		return append(b, `,"error":null`...)
	}
	return valuejson.AppendString(append(b, `,"error":`...), t.Error)
}

// isZero reports whether JSON is missing, or what a typed language writes for a field without a value.
func isZero(value []byte) bool {
	text := string(value)
	return text == "" || text == `""` || text == "false" || text == "0" || isUnset(value)
}

// readTasks reads the members of a reply that start, cancel or end tasks.
func (r *Reply) readTasks(o object) (err error) {
	r.Result = o["result"]
	r.retryAfter = o["retryAfter"]
	if !isZero(o["error"]) {
		if r.Error, err = o.text("error"); err != nil {
			return err
		}
	}
	return cmp.Or(r.readStarted(o["tasks"]), r.readCancelled(o["cancel"]))
}

func (r *Reply) readStarted(list []byte) error {
	if isZero(list) {
		return nil
	}
	if list[0] != '[' {
		return errors.New(`tasks must be a list, such as [{"body": 1}]`)
	}

	bytes := 0
	for item := range valuejson.Items(list) {
		t, err := parseTask(item)
		if err != nil {
			return fmt.Errorf("in task %d, %w", len(r.Tasks)+1, err)
		}

		r.Tasks = append(r.Tasks, t)
		bytes += len(t.JSON)
		if len(r.Tasks) > durablekeys.MaxTasks || bytes > durablekeys.MaxRead {
			return fmt.Errorf("it starts more than %d tasks or %d bytes", durablekeys.MaxTasks, durablekeys.MaxRead)
		}
	}
	return nil
}

func parseTask(text []byte) (t durablekeys.Task, err error) {
	o, err := parseObject("the task", text, taskMembers)
	if err != nil {
		return t, err
	}
	if o == nil {
		return t, errors.New("the task must be an object")
	}

	var nameErr, attemptsErr, timeoutErr, delayErr, pauseErr error
	t.Name, nameErr = o.text("name")
	t.Attempts, attemptsErr = o.integer("attempts", durablekeys.MaxTaskAttempts)
	t.Timeout, timeoutErr = o.seconds("timeout", durablekeys.MaxTaskTimeout)
	t.Delay, delayErr = parseDelay(o["delay"])
	t.MaxPause, pauseErr = o.seconds("maxPause", durablekeys.MaxTaskPause)
	t.Timeout = cmp.Or(t.Timeout, durablekeys.DefaultTaskTimeout)
	t.Attempts = cmp.Or(t.Attempts, durablekeys.DefaultTaskAttempts)
	if t.JSON = o["body"]; t.JSON == nil {
		t.JSON = []byte("null")
	}

	switch {
	case len(t.Name) > durablekeys.MaxTaskName:
		return t, fmt.Errorf("the name has %d bytes; at most %d are allowed", len(t.Name), durablekeys.MaxTaskName)
	case len(t.JSON) > durablekeys.MaxMessage:
		return t, fmt.Errorf("the body has %d bytes; at most %d are allowed", len(t.JSON), durablekeys.MaxMessage)
	}
	return t, cmp.Or(nameErr, attemptsErr, timeoutErr, delayErr, pauseErr)
}

// seconds returns a member that is a number of seconds up to a limit, or 0 if it is not set.
func (o object) seconds(name string, most time.Duration) (time.Duration, error) {
	seconds, err := strconv.ParseFloat(cmp.Or(string(o[name]), "0"), 64)
	switch {
	case err != nil || seconds < 0 || seconds > most.Seconds():
		return 0, fmt.Errorf("%s must be a number of seconds, up to %.0f", name, most.Seconds())
	case seconds == 0:
		return 0, nil
	}
	return max(time.Millisecond, time.Duration(seconds*float64(time.Second))), nil
}

func (r *Reply) readCancelled(list []byte) error {
	if isZero(list) {
		return nil
	}

	isBad := func(name string) bool { return name == "" || len(name) > durablekeys.MaxTaskName }
	if json.Unmarshal(list, &r.Cancel) != nil || len(r.Cancel) > durablekeys.MaxTasks || slices.ContainsFunc(r.Cancel, isBad) {
		return fmt.Errorf("cancel must be a list of up to %d names of tasks, each of 1 to %d bytes", durablekeys.MaxTasks, durablekeys.MaxTaskName)
	}
	return nil
}

// FitTasks refuses what a turn that is no task may not reply about tasks. handles is that of the version which has replied.
func (r *Reply) FitTasks(handles []string, onlyReads bool) error {
	switch {
	case !isZero(r.Result) || r.Error != "":
		return errors.New("it has result or error, which only the reply to a task may have; a client's response has status and body")
	case !isZero(r.retryAfter):
		return errors.New("it has retryAfter, which only the reply to a task may have; a client's response has the header Retry-After")
	case !r.HasTasks():
		return nil
	case onlyReads:
		return errors.New("it starts or cancels a task, but a GET or HEAD cannot change anything; use POST")
	case !slices.Contains(handles, fsm.HandlesTasks):
		return errors.New("it starts or cancels a task, but its version does not handle tasks; add `handles: [tasks]` to the template, or tasks to the handles that it has, or deploy with --handles tasks")
	}
	return nil
}

// ParseTaskReply reads the reply to a task, which has arrived at a time. One with a 2xx status has either a result or an error.
func ParseTaskReply(text []byte, now time.Time) (*Reply, error) {
	r, err := ParseReply(text, durablekeys.MaxStoredResponse)
	if err != nil {
		return nil, blameProgress(text, err)
	}
	if isZero(r.Attachment) {
		r.Attachment = nil
	}
	if r.Read.mayBeZero() {
		r.Read = nil
	}
	if err := r.readRetry(now); err != nil {
		return nil, err
	}

	switch {
	case r.Read != nil || !r.IsEmpty():
		return nil, errors.New("a task cannot read or change its key; reply with result, and do that in the turn of the kind result")
	case r.Status/100 != 2:
		r.Result, r.Error = nil, ""
	case r.Error != "": // a typed language writes both
		r.Result = nil
	case r.Result == nil:
		return nil, errors.New("the reply to a task needs a result other than null, or an error")
	case len(r.Result) > durablekeys.MaxMessage:
		return nil, fmt.Errorf("the result has %d bytes; at most %d are allowed", len(r.Result), durablekeys.MaxMessage)
	}
	return r, nil
}

// readRetry makes a reply that asks for a later try a failure, unless it has a result: that task has done its work.
// A pause of 0 asks for one too, because programs compute it, and giving up would lose their work.
func (r *Reply) readRetry(now time.Time) (err error) {
	hasSucceeded := r.Status/100 == 2 && r.Error == "" && !isZero(r.Result)
	if r.retryAfter == nil || hasSucceeded {
		return nil
	}
	if r.RetryAfter, err = parseRetryAfter(r.retryAfter, now); err != nil {
		return err
	}

	r.RetryReason = r.Error
	if r.Status/100 == 2 {
		r.Status, r.RetryReason = http.StatusTooManyRequests, cmp.Or(r.Error, "it has asked for a later try")
	}
	return nil
}

// parseRetryAfter reads seconds, or the text of a provider's Retry-After. The provider chooses it, so one out of range is cut to the range.
func parseRetryAfter(value []byte, now time.Time) (time.Duration, error) {
	if isZero(value) {
		return 0, nil
	}

	text := string(value)
	if value[0] == '"' {
		text = strings.TrimSpace(valuejson.Unquote(value))
	}

	seconds, err := strconv.ParseFloat(text, 64)
	if at, dateErr := http.ParseTime(text); dateErr == nil {
		seconds, err = at.Sub(now).Seconds(), nil
	}
	if err != nil || math.IsNaN(seconds) {
		return 0, errors.New("retryAfter must be a number of seconds, or the text of a Retry-After header")
	}
	return time.Duration(min(max(seconds, 0), durablekeys.MaxTaskPause.Seconds()) * float64(time.Second)), nil
}
