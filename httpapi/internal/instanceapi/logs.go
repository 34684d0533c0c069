package instanceapi

import (
	"bytes"
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/internal/async"
)

// logTimeLayout is RFC 3339 with a fixed width, so that lines sort by time.
const logTimeLayout = "2006-01-02T15:04:05.000Z"

// instanceLogs sends the log in chunks: one, all since a time, or for as long
// as the instance and the client live.
func (h *Handlers) instanceLogs(c *api.Call) error {
	s := c.Cluster().State()
	i, err := s.InstanceOrRun(c.Param("instance"))
	if err != nil {
		return err
	}

	q := LogQuery{Tail: c.Query.Number("tail", limits.DefaultTail), Offset: -1, Since: c.Query.Since(), Timestamps: c.Query.Flag("timestamps")}
	if q.Tail > limits.MaxTail {
		return api.InvalidField("query", "", "tail", "must be at most "+strconv.Itoa(limits.MaxTail))
	}

	if q.Unmasked, err = isUnmasked(c, s.RunByInstance(i.ID)); err != nil {
		return err
	}

	allSince := !q.Since.IsZero() && c.Query.Get("tail") == ""
	if c.Query.Get("offset") != "" {
		q.Offset = c.Query.Number64("offset")
	} else if allSince {
		q.Offset = 0
	}

	switch {
	case c.Query.Flag("follow"):
		return streamOrCut(c, func(out *api.Stream) error { return h.followLog(c, out, i.ID, q) })
	case allSince:
		return h.wholeLog(c, i.ID, q)
	}
	return h.logOnce(c, i.ID, q)
}

// isUnmasked reports whether a request gets the exact output of a run, which is nil for an instance. A request
// that asks for it without the right is refused, because a mask would corrupt a dump without notice.
func isUnmasked(c *api.Call, r *fsm.Run) (bool, error) {
	// Only [fsm.StartRun] checks the same rights as a console, in which the caller could print the secrets.
	isOwn := r != nil && !r.First && r.Cron == "" && r.Actor == c.Caller.Label()
	isAllowed := isOwn && c.HasRole(api.Deployer) && c.Reaches(fsm.KindTemplate, r.Release.Template)
	asks := c.Request().Header.Get(client.HeaderUnmasked) == "true"

	if asks && !isAllowed {
		return false, fsm.Errorf(fsm.Forbidden, "instance", c.Param("instance"), "shows unmasked output only to the token that has started it as a one-off run").
			WithHint("omit the header %s", client.HeaderUnmasked)
	}
	if isAllowed && !asks {
		return false, c.RefuseOldClient("read a run's output")
	}
	return asks, nil
}

// setLogHeaders sets the headers of a response that begins with a chunk.
func setLogHeaders(c *api.Call, first LogChunk, offset int64) {
	c.Writer().Header().Set(client.HeaderLogOffset, strconv.FormatInt(offset, 10))
	if first.Truncated {
		c.Writer().Header().Set(client.HeaderWarning, "earlier output was discarded, because the log reached its size limit")
	}
}

func (h *Handlers) logOnce(c *api.Call, id string, q LogQuery) error {
	chunk, err := h.deps.Logs.Logs(c.Ctx, id, q)
	if err != nil {
		return err
	}

	text := logText{isStamped: q.Timestamps}
	setLogHeaders(c, chunk, chunk.Next)
	c.Send(http.StatusOK, api.TypeText, text.of(chunk))
	return nil
}

// wholeLog sends what a query selects, up to the present end of the log.
func (h *Handlers) wholeLog(c *api.Call, id string, q LogQuery) error {
	last, err := h.deps.Logs.Logs(c.Ctx, id, LogQuery{Offset: -1, Tail: 1})
	if err != nil {
		return err
	}

	return streamOrCut(c, func(out *api.Stream) error { return h.copyLog(c, out, id, q, last.Next) })
}

// streamOrCut runs a stream, and returns its error even after the response has begun. That cuts the connection: a part of a
// log must not look like the whole.
func streamOrCut(c *api.Call, run func(*api.Stream) error) error {
	var failure error
	err := c.Stream(func(out *api.Stream) error {
		failure = run(out)
		return failure
	})
	if failure != nil {
		return failure
	}
	return err
}

// copyLog sends the chunks of a log up to an offset.
func (h *Handlers) copyLog(c *api.Call, out *api.Stream, id string, q LogQuery, end int64) error {
	text := logText{isStamped: q.Timestamps}
	for {
		chunk, err := h.deps.Logs.Logs(out.Ctx, id, q)
		if err != nil {
			return err
		}

		excess := min(max(0, chunk.Next-end), int64(len(chunk.Data)))
		chunk.Data = chunk.Data[:int64(len(chunk.Data))-excess]
		chunk.Next -= excess

		setLogHeaders(c, chunk, end)
		out.Open(api.TypeText[0])
		if err := out.Write(text.of(chunk)); err != nil {
			return err
		}

		if chunk.Next >= end || len(chunk.Data) == 0 {
			return nil
		}
		q.Offset = chunk.Next
	}
}

// followLog sends a log as it grows. It returns nil once the log has ended or the client has left.
func (h *Handlers) followLog(c *api.Call, out *api.Stream, id string, q LogQuery) error {
	text := logText{isStamped: q.Timestamps}
	for {
		chunk, err := h.deps.Logs.Logs(out.Ctx, id, q)
		if err != nil {
			return unlessClientLeft(c, out, err)
		}
		if !out.Begun {
			setLogHeaders(c, chunk, chunk.Next-int64(len(chunk.Data)))
		}
		out.Open(api.TypeText[0])
		if len(chunk.Data) > 0 {
			if err := out.Write(text.of(chunk)); err != nil {
				return unlessClientLeft(c, out, err)
			}
		}
		if chunk.Ended && len(chunk.Data) == 0 {
			return nil
		}
		q.Offset, q.Wait = chunk.Next, limits.LogWait
		if len(chunk.Data) == 0 && !async.Sleep(out.Ctx, limits.LogPoll) {
			return unlessClientLeft(c, out, out.Ctx.Err())
		}
	}
}

// unlessClientLeft returns err, or nil if the client has closed an open stream, which is the usual end of a followed log.
func unlessClientLeft(c *api.Call, out *api.Stream, err error) error {
	if out.Begun && c.Ctx.Err() != nil && !out.IsShuttingDown() {
		return nil
	}
	return err
}

// logText makes the body of a response from the successive chunks of a log.
type logText struct {
	isStamped bool
	// inLine is set if the last chunk has ended inside a line, which has its timestamp.
	inLine bool
}

func (t *logText) of(chunk LogChunk) []byte {
	if !t.isStamped {
		return chunk.Data
	}

	var out []byte
	stamp, times := "-", chunk.Times
	offset := chunk.Next - int64(len(chunk.Data))
	for line := range bytes.Lines(chunk.Data) {
		for len(times) > 0 && times[0].Offset <= offset {
			stamp = times[0].At.UTC().Format(logTimeLayout)
			times = times[1:]
		}

		if !t.inLine {
			out = append(append(out, stamp...), ' ')
		}
		out = append(out, line...)

		offset += int64(len(line))
		t.inLine = line[len(line)-1] != '\n'
	}
	return out
}

// LogQuery says which part of an instance's log is wanted.
type LogQuery struct {
	// Tail is the number of last lines, when Offset is below 0.
	Tail int
	// Offset is where to go on, in bytes; below 0 for none.
	Offset int64
	// Wait is how long the source may wait for output when there is none at Offset yet.
	Wait time.Duration
	// Since leaves out what is known to be older.
	Since time.Time `json:",omitzero"`
	// Timestamps asks for [Times].
	Timestamps bool `json:",omitempty"`
	// Unmasked asks for the exact output, with any secrets. Calls between nodes have their own field for it.
	Unmasked bool `json:"-"`
}

// LogChunk is a part of an instance's log.
type LogChunk struct {
	Data []byte
	// Next is the offset after Data.
	Next int64
	// Ended says that no more output will come.
	Ended bool
	// Times says when the lines of Data were written, as far as that is known, in the order of their offsets.
	Times []LogTime `json:",omitempty"`
	// Truncated says that output before Data was discarded, although the query's Since may have selected it.
	Truncated bool `json:",omitempty"`
}

// LogTime is when the lines were written that begin from an offset up to that of the next LogTime.
type LogTime struct {
	Offset int64
	At     time.Time
}

// LogSource reads the logs of instances, on whatever node they run.
type LogSource interface {
	Logs(ctx context.Context, instance string, q LogQuery) (LogChunk, error)
}
