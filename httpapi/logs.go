package httpapi

import (
	"bytes"
	"io"
	"net/http"
	"strconv"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/async"
)

// logTimeLayout is RFC 3339 with a fixed width, so that lines sort by time.
const logTimeLayout = "2006-01-02T15:04:05.000Z"

// instanceLogs sends the log in chunks: one, all since a time, or for as long
// as the instance and the client live.
func instanceLogs(c *call) error {
	i, err := c.s.cfg.Cluster.State().InstanceOrRun(c.param("instance"))
	if err != nil {
		return err
	}
	if c.s.cfg.Logs == nil {
		return unavailable("does not serve logs")
	}

	q := LogQuery{Tail: c.number("tail", defaultTail), Offset: -1, Since: c.since(), Timestamps: c.flag("timestamps")}
	if q.Tail > maxTail {
		return invalidField("query", "", "tail", "must be at most "+strconv.Itoa(maxTail))
	}

	allSince := !q.Since.IsZero() && c.query.Get("tail") == ""
	if c.query.Get("offset") != "" {
		q.Offset = c.number64("offset")
	} else if allSince {
		q.Offset = 0
	}

	switch {
	case c.flag("follow"):
		return c.stream(func(out *stream) error { return c.followLog(out, i.ID, q) })
	case allSince:
		return c.wholeLog(i.ID, q)
	}
	return c.logOnce(i.ID, q)
}

func (c *call) setLogOffset(offset int64) {
	c.gin.Writer.Header().Set(client.HeaderLogOffset, strconv.FormatInt(offset, 10))
}

func (c *call) logOnce(id string, q LogQuery) error {
	chunk, err := c.s.cfg.Logs.Logs(c.ctx, id, q)
	if err != nil {
		return err
	}

	text := logText{isStamped: q.Timestamps}
	c.setLogOffset(chunk.Next)
	c.send(http.StatusOK, typeText, text.of(chunk))
	return nil
}

// wholeLog sends what a query selects, up to the present end of the log. It returns an error
// even after the response has begun, which cuts the connection: a part must not look like the whole.
func (c *call) wholeLog(id string, q LogQuery) error {
	last, err := c.s.cfg.Logs.Logs(c.ctx, id, LogQuery{Offset: -1, Tail: 1})
	if err != nil {
		return err
	}

	var failure error
	err = c.stream(func(out *stream) error {
		failure = c.copyLog(out, id, q, last.Next)
		return failure
	})
	if failure != nil {
		return failure
	}
	return err
}

// copyLog sends the chunks of a log up to an offset.
func (c *call) copyLog(out *stream, id string, q LogQuery, end int64) error {
	text := logText{isStamped: q.Timestamps}
	for {
		chunk, err := c.s.cfg.Logs.Logs(out.ctx, id, q)
		if err != nil {
			return err
		}

		excess := min(max(0, chunk.Next-end), int64(len(chunk.Data)))
		chunk.Data = chunk.Data[:int64(len(chunk.Data))-excess]
		chunk.Next -= excess

		c.setLogOffset(end)
		out.open(typeText[0])
		if err := out.write(text.of(chunk)); err != nil {
			return err
		}

		if chunk.Next >= end || len(chunk.Data) == 0 {
			return nil
		}
		q.Offset = chunk.Next
	}
}

func (c *call) followLog(out *stream, id string, q LogQuery) error {
	text := logText{isStamped: q.Timestamps}
	for {
		chunk, err := c.s.cfg.Logs.Logs(out.ctx, id, q)
		if err != nil {
			return err
		}
		if !out.begun {
			c.setLogOffset(chunk.Next - int64(len(chunk.Data)))
		}
		out.open(typeText[0])
		if len(chunk.Data) > 0 {
			if err := out.write(text.of(chunk)); err != nil {
				return io.EOF
			}
		}
		if chunk.Ended && len(chunk.Data) == 0 {
			return io.EOF
		}
		q.Offset, q.Wait = chunk.Next, logWait
		if len(chunk.Data) == 0 && !async.Sleep(out.ctx, logPoll) {
			return io.EOF
		}
	}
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
