package demo

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"
)

// redisTimeout is how long a client waits for an answer.
const redisTimeout = 2 * time.Second

// errNil is the answer of Redis that there is nothing, as of SET … NX when the key exists.
var errNil = errors.New("nil")

// redisError is an answer that refuses a command.
type redisError string

// Error implements error.
func (e redisError) Error() string { return string(e) }

// redisClient speaks to one server, by a new connection after each failure.
type redisClient struct {
	addr string
	conn net.Conn
	in   *bufio.Reader
}

// do sends a command, and returns its answer if that is a text or a number.
func (c *redisClient) do(ctx context.Context, args ...string) (answer string, err error) {
	if c.conn == nil {
		d := net.Dialer{Timeout: redisTimeout}
		if c.conn, err = d.DialContext(ctx, "tcp", c.addr); err != nil {
			c.conn = nil
			return "", err
		}
		c.in = bufio.NewReader(c.conn)
	}
	request := fmt.Sprintf("*%d\r\n", len(args))
	for _, a := range args {
		request += fmt.Sprintf("$%d\r\n%s\r\n", len(a), a)
	}
	if err = c.conn.SetDeadline(time.Now().Add(redisTimeout)); err == nil {
		_, err = io.WriteString(c.conn, request)
	}
	if err == nil {
		answer, err = c.read()
	}
	if refused := redisError(""); err != nil && !errors.Is(err, errNil) && !errors.As(err, &refused) {
		c.close()
	}
	return answer, err
}

func (c *redisClient) read() (string, error) {
	line, err := c.in.ReadString('\n')
	if err != nil {
		return "", err
	}
	line = strings.TrimSuffix(line, "\r\n")
	switch kind, rest := line[0], line[1:]; kind {
	case '+', ':':
		return rest, nil
	case '-':
		return "", redisError(rest)
	case '$':
		size, err := strconv.Atoi(rest)
		if err != nil || size < 0 {
			return "", errNil
		}
		text := make([]byte, size+len("\r\n"))
		_, err = io.ReadFull(c.in, text)
		return string(text[:size]), err
	}
	return "", fmt.Errorf("unexpected reply %q", line)
}

func (c *redisClient) number(ctx context.Context, args ...string) (int64, error) {
	answer, err := c.do(ctx, args...)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(answer, 10, 64)
}

func (c *redisClient) close() {
	if c != nil && c.conn != nil {
		_ = c.conn.Close()
		c.conn = nil
	}
}
