package docker

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// maxTimes bounds the memory for the times of a log with very short lines.
const maxTimes = 32 << 10

// output is the end of a container's log. The engine counts in time and readers in bytes, so what was fetched is kept.
type output struct {
	tail    []byte
	dropped int64 // bytes before tail
	times   []driver.LogTime
	next    time.Time // just after the newest line
}

// add takes one line that begins with the engine's timestamp.
func (o *output) add(frame []byte) {
	stamp, line, _ := bytes.Cut(frame, []byte(" "))
	at, err := time.Parse(time.RFC3339Nano, string(stamp))
	if err == nil && !at.Before(o.next) {
		o.next = at.Add(time.Nanosecond)
		o.stamp(at)
	}

	o.tail = append(o.tail, line...)
	extra := max(0, len(o.tail)-driver.MaxLogChunk)
	o.tail, o.dropped = o.tail[extra:], o.dropped+int64(extra)

	for len(o.times) > maxTimes || (len(o.times) > 1 && o.times[1].Offset <= o.dropped) {
		o.times = o.times[1:]
	}
	if len(o.times) == maxTimes { // lines without a time are not kept
		extra := max(0, o.times[0].Offset-o.dropped)
		o.tail, o.dropped = o.tail[extra:], o.dropped+extra
	}
}

// stamp records the time of the next line. Lines within one millisecond share an entry.
func (o *output) stamp(at time.Time) {
	at = at.Truncate(time.Millisecond)
	if len(o.times) == 0 || at.After(o.times[len(o.times)-1].At) {
		o.times = append(o.times, driver.LogTime{Offset: o.dropped + int64(len(o.tail)), At: at})
	}
}

// Logs implements [driver.Driver].
func (d *Driver) Logs(ctx context.Context, id string, q driver.LogQuery) (driver.LogChunk, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	c, err := d.get(id)
	if err == nil {
		err = d.lock(ctx, id)
	}
	if err != nil {
		return driver.LogChunk{}, err
	}
	defer d.unlock(id)

	options := client.ContainerLogsOptions{ShowStdout: true, ShowStderr: true, Timestamps: true}
	if since := c.output.next; !since.IsZero() {
		options.Since = fmt.Sprintf("%d.%09d", since.Unix(), since.Nanosecond())
	}
	err = d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		body, err := api.ContainerLogs(ctx, c.name, options)
		if err != nil {
			return err
		}
		defer body.Close() //nolint:errcheck // only read
		return readFrames(body, c.output.add)
	})
	if err != nil && !isNotFound(err) && !mentions(err, "does not support reading") { // an interactive run has no log
		return driver.LogChunk{}, err
	}
	return driver.CutTimed(c.output.tail, c.output.dropped, c.output.times, q), nil
}

// frameWriter is called once for each frame, whose bytes it must not keep.
type frameWriter func(frame []byte)

// Write implements [io.Writer].
func (w frameWriter) Write(frame []byte) (int, error) {
	w(frame)
	return len(frame), nil
}

// readFrames calls take for each piece of a stream in which the engine mixes standard output and standard error.
func readFrames(r io.Reader, take frameWriter) error {
	_, err := stdcopy.StdCopy(take, take, r)
	return err
}
