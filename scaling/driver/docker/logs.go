package docker

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// maxExecOutput is how much of a failed check's output is quoted.
const maxExecOutput = 200

// output is the end of a container's log. The engine counts in time and readers in bytes, so what was fetched is kept.
type output struct {
	tail    []byte
	dropped int64     // bytes before tail
	next    time.Time // just after the newest line
}

// add takes one line that begins with the engine's timestamp.
func (o *output) add(frame []byte) {
	stamp, line, _ := bytes.Cut(frame, []byte(" "))
	if at, err := time.Parse(time.RFC3339Nano, string(stamp)); err == nil && !at.Before(o.next) {
		o.next = at.Add(time.Nanosecond)
	}
	o.tail = append(o.tail, line...)
	extra := max(0, len(o.tail)-driver.MaxLogChunk)
	o.tail, o.dropped = o.tail[extra:], o.dropped+int64(extra)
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
	path := c.path("/logs?stdout=1&stderr=1&timestamps=1")
	if since := c.output.next; !since.IsZero() {
		path += fmt.Sprintf("&since=%d.%09d", since.Unix(), since.Nanosecond())
	}
	if err := d.readFrames(ctx, http.MethodGet, path, nil, c.output.add); err != nil && !hasStatus(err, http.StatusNotFound) {
		return driver.LogChunk{}, err
	}
	return driver.CutTail(c.output.tail, c.output.dropped, q), nil
}

// Exec implements [driver.Driver]: the command runs in the container, as its user.
func (d *Driver) Exec(ctx context.Context, id string, argv []string) error {
	c, err := d.getRunning(id)
	if err != nil {
		return err
	}
	var exec struct {
		ID       string
		ExitCode *int
	}
	if err := d.engine.call(ctx, http.MethodPost, c.path("/exec"), object{"Cmd": argv, "AttachStdout": true, "AttachStderr": true}, &exec); err != nil {
		return err
	}
	var said []byte
	err = d.readFrames(ctx, http.MethodPost, "/exec/"+exec.ID+"/start", object{}, func(frame []byte) {
		said = append(said, frame[:min(len(frame), maxExecOutput-len(said))]...)
	})
	for err == nil && exec.ExitCode == nil { // the output may end before the command does
		if err = d.engine.call(ctx, http.MethodGet, "/exec/"+exec.ID+"/json", nil, &exec); exec.ExitCode == nil {
			async.Sleep(ctx, waitPause)
		}
	}
	if err == nil && *exec.ExitCode != 0 {
		failure := fsm.Errorf(fsm.Unavailable, "check", "", "exit status %d", *exec.ExitCode)
		err = &driver.OutputError{Err: failure, Output: string(bytes.TrimSpace(bytes.ToValidUTF8(said, nil)))}
	}
	return err
}

// readFrames calls take for each piece of a stream in which the engine mixes standard output and standard error.
func (d *Driver) readFrames(ctx context.Context, method, path string, in any, take func([]byte)) error {
	body, err := d.engine.open(ctx, method, path, in)
	if err != nil {
		return err
	}
	defer body.Close() //nolint:errcheck // only read
	for r := bufio.NewReader(body); ; {
		var header [8]byte
		_, err := io.ReadFull(r, header[:])
		if errors.Is(err, io.EOF) {
			return nil
		}
		size := binary.BigEndian.Uint32(header[4:])
		if size > driver.MaxLogChunk {
			return unavailable("sent an oversized log frame of %d bytes", size)
		}
		frame := make([]byte, size)
		if err == nil {
			_, err = io.ReadFull(r, frame)
		}
		if err != nil {
			return unavailable("returned an incomplete response: %v", err)
		}
		take(frame)
	}
}
